// The argument is "sentinel" or "cluster".
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/redis/go-redis/v9"
)

// CODE FROM THE GUIDE

func main() {
	options := &redis.UniversalOptions{
		Addrs: strings.Split(os.Getenv("NODES"), ","), Username: "app", Password: os.Getenv("PASSWORD"),
	}
	if os.Args[1] == "sentinel" {
		options.MasterName, options.SentinelPassword = "mymaster", os.Getenv("SENTINEL_PASSWORD")
	}
	client := redis.NewUniversalClient(options)

	for users := bufio.NewScanner(os.Stdin); users.Scan(); {
		if err := logOutEverywhere(context.Background(), client, users.Text()); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
}

// Radix is the test driver for radix.
package main

import (
	"context"
	"os"

	"github.com/mediocregopher/radix/v4"

	"github.com/holdfast/holdfast/integration/clients/go/driver"
)

func main() { os.Exit(driver.Run(connect)) }

func connect(s driver.Settings) (driver.Client, error) {
	config := radix.SentinelConfig{
		PoolConfig:     radix.PoolConfig{Dialer: radix.Dialer{AuthUser: s.Data.User, AuthPass: s.Data.Password}},
		SentinelDialer: radix.Dialer{AuthUser: s.Sentinel.User, AuthPass: s.Sentinel.Password},
	}
	all, err := config.New(context.Background(), s.MasterName, s.Sentinels)
	if err != nil {
		return driver.Client{}, err
	}
	do := func(where func(context.Context, radix.Action) error, command string) func(context.Context) (int64, error) {
		return func(ctx context.Context) (int64, error) {
			var n int64
			err := where(ctx, radix.Cmd(&n, command, s.Key))
			return n, err
		}
	}
	return driver.Client{
		Increment:   do(all.Do, "INCR"),
		Read:        do(all.Do, "GET"),
		ReadReplica: do(all.DoSecondary, "GET"),
	}, nil
}

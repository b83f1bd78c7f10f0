//go:build profile

package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"
)

// Builds with the "profile" tag continuously write CPU profiles to the directory in $PROFILES.
// "make profile" merges them into default.pgo for profile-guided optimization.
func init() {
	go func() {
		for n := 0; ; n++ {
			if err := profile(filepath.Join(os.Getenv("PROFILES"), fmt.Sprintf("%d-%d", os.Getpid(), n))); err != nil {
				log.Fatal(err)
			}
		}
	}()
}

// profile records one CPU profile and renames the file once it is complete.
func profile(path string) error {
	const length = 2 * time.Second
	file, err := os.Create(path + ".tmp")
	if err != nil {
		return err
	}
	defer file.Close()
	if err := pprof.StartCPUProfile(file); err != nil {
		return err
	}
	time.Sleep(length)
	pprof.StopCPUProfile()
	return os.Rename(path+".tmp", path+".pprof")
}

// Timers prints which of two simultaneous timers wins each of many select statements. With any
// argument, it keeps the timers' channels alive, which changes the addresses of later channels.
package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"time"
)

func main() {
	debug.SetGCPercent(10)
	var winners []byte
	var kept []<-chan time.Time
	runtime.SimRun(1, 0, func() {
		for range 50_000 {
			a, b := time.After(time.Second), time.After(time.Second)
			select {
			case <-a:
				winners = append(winners, 'a')
			case <-b:
				winners = append(winners, 'b')
			}
			if len(os.Args) > 1 {
				kept = append(kept, a)
			}
		}
		os.Stdout.Write(winners)
		os.Exit(0)
	})
}

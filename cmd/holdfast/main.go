// Command holdfast runs a node of a Redis-compatible session store and provides its administration
// commands. This package handles arguments, logging, signals and exit codes; package node runs the
// server.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/holdfast/holdfast/internal/node/full"
	"github.com/holdfast/holdfast/internal/sys/buildinfo"
)

func main() {
	// Like Redis, keep running if the terminal or the log reader goes away.
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	context.AfterFunc(ctx, stop) // a second signal kills the process immediately
	p := program{
		args:       os.Args[1:],
		environ:    os.Environ(),
		version:    buildinfo.Version(),
		installDir: installDir,
		stdin:      os.Stdin,
		stdout:     os.Stdout,
		stderr:     os.Stderr,
		serve:      nodeRunner{environ: os.Environ()}.run,
		recover:    full.Recover,
		rekey:      full.Rekey,
		export:     full.Export,
		restore:    full.Restore,
	}
	os.Exit(p.run(ctx))
}

// Command holdfast runs one node of a cluster that stores sessions. The node speaks the Redis
// protocol on the data port and on the Sentinel port. This package handles arguments, logger,
// signals and exit code; package node does the rest.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/holdfast/holdfast/internal/node"
)

// version is set by the linker; see the Makefile.
var version = "dev"

func main() {
	// As Redis does: the node goes on when its terminal or the reader of its log ends.
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	p := program{
		args:    os.Args[1:],
		environ: os.Environ(),
		version: version,
		stdin:   os.Stdin,
		stdout:  os.Stdout,
		stderr:  os.Stderr,
		serve:   serving{environ: os.Environ()}.run,
		recover: node.Recover,
		rekey:   node.Rekey,
		export:  node.Export,
		restore: node.Restore,
	}
	os.Exit(p.run(ctx))
}

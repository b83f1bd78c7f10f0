package adminapi

import (
	"context"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Importer migrates data from a running Redis server into the cluster.
type Importer interface {
	// Start starts replicating from the source, provided that all of its data is supported.
	Start(ctx context.Context, from ImportSource) (warning string, err error)
	// Status reports the progress of the import. It may query the source.
	Status(ctx context.Context) []Pair
	// Cutover makes the cluster accept writes in place of the source.
	Cutover(ctx context.Context, opts CutoverOptions) error
	// Abort cancels the import and deletes the imported keys. The source keeps serving writes.
	Abort(ctx context.Context) (warning string, err error)
}

// ImportSource identifies the Redis deployment to import from.
type ImportSource struct {
	Addr    string // host:port of the server, or of a Sentinel if Name is set
	Name    string // master name to look up in Sentinel
	Scan    bool   // scan the keyspace repeatedly even if the source supports replication
	Cluster bool   // Addr is a Redis Cluster node; scan all masters of that cluster
}

// CutoverOptions are the options of IMPORT CUTOVER.
type CutoverOptions struct {
	Stopped    bool // applications have stopped writing to the source
	AcceptLoss bool // the source is gone, and losing its unreplicated writes is acceptable
}

func (a api) importSpec() *command.Spec {
	return container("import", "A container for commands that import data from a running Redis server.",
		stateSpec("start", -3, "<host:port [BYSCAN] | SENTINEL host:port name [BYSCAN] | CLUSTER host:port>",
			"Checks that all data on a Redis server can be imported, then starts replicating from it.", a.withImporter(importStart)),
		stateSpec("status", 2, "", "Returns the progress of the import.",
			a.withImporter(func(c Conn, i Importer, _ [][]byte) resp.Value {
				return statusReply(i.Status(c.Context()))
			})),
		stateSpec("cutover", -2, "[STOPPED | ACCEPTLOSS]", "Switches over from the source server, so that this cluster starts accepting writes.",
			a.withImporter(importCutover)),
		stateSpec("abort", 2, "", "Cancels the import and deletes the imported keys. The source server continues to serve clients.",
			a.withImporter(func(c Conn, i Importer, _ [][]byte) resp.Value {
				warning, err := i.Abort(c.Context())
				return warningReply(c, warning, err)
			})),
	)
}

func (a api) withImporter(run func(c Conn, i Importer, args [][]byte) resp.Value) handler {
	return func(c Conn, args [][]byte) resp.Value {
		if a.cfg.Importer == nil {
			return resp.Err(resp.ErrInternal)
		}
		return run(c, a.cfg.Importer, args)
	}
}

func importStart(c Conn, i Importer, args [][]byte) resp.Value {
	var from ImportSource
	args = args[2:]
	if last := len(args) - 1; last > 0 && isKeyword(args[last], "BYSCAN") {
		from.Scan, args = true, args[:last]
	}
	switch {
	case len(args) == 1:
		from.Addr = string(args[0])
	case len(args) == 3 && isKeyword(args[0], "SENTINEL"):
		from.Addr, from.Name = string(args[1]), string(args[2])
	case len(args) == 2 && isKeyword(args[0], "CLUSTER"):
		from.Addr, from.Cluster = string(args[1]), true
	default:
		return resp.Err(resp.ErrSyntax)
	}
	warning, err := i.Start(c.Context(), from)
	return warningReply(c, warning, err)
}

func importCutover(c Conn, i Importer, args [][]byte) resp.Value {
	var opts CutoverOptions
	switch {
	case len(args) == 2:
	case len(args) == 3 && isKeyword(args[2], "STOPPED"):
		opts.Stopped = true
	case len(args) == 3 && isKeyword(args[2], "ACCEPTLOSS"):
		opts.AcceptLoss = true
	default:
		return resp.Err(resp.ErrSyntax)
	}
	return changeReply(c, i.Cutover(c.Context(), opts))
}

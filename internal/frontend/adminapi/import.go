package adminapi

import (
	"context"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Importer migrates data from a running Redis deployment into the cluster, and back.
type Importer interface {
	// Start starts replicating from the source, provided that all of its data is supported.
	Start(ctx context.Context, from ImportSource, o Options) (warning string, err error)
	// Cutover fences the source and makes the cluster accept writes.
	Cutover(ctx context.Context, o Options) (warning string, err error)
	// Abort cancels the import and deletes the imported keys. The source keeps serving writes.
	Abort(ctx context.Context, o Options) (warning string, err error)
	// Finish ends all contact with the source and its Sentinels after a cutover.
	Finish(ctx context.Context) (warning string, err error)
	// Rollback fences the cluster and returns the data to Redis. to is the address of a Redis
	// replica of this cluster, or "" for the source of the import.
	Rollback(ctx context.Context, to string) (warning string, err error)
}

// ImportSource identifies the Redis deployment to import from.
type ImportSource struct {
	Addr    string // host:port of the server, or of a Sentinel if Name is set
	Name    string // master name to look up in Sentinel
	Cluster bool   // Addr is a Redis Cluster node; scan all masters of that cluster
}

// Options holds the keywords of the IMPORT and STANDBY subcommands.
type Options struct {
	Scan            bool // scan the keyspace repeatedly even if the source supports replication
	AcceptLimits    bool // the source may lack support for fencing, epochs or rollback
	Discard         bool // this cluster's keys may be replaced even if the source lacks them
	Stopped         bool // applications have stopped writing to the source
	IgnorePreflight bool // proceed despite the findings of the preflight check
	AcceptLoss      bool // acknowledged writes may be lost
	// Since limits AcceptLoss to the writes made after this cluster time, in milliseconds.
	Since int64
}

// parse sets the options named in args, which must be among the space-separated keywords in
// allowed.
func (o *Options) parse(args [][]byte, allowed string) error {
	flags := map[string]*bool{
		"BYSCAN": &o.Scan, "ACCEPTLIMITS": &o.AcceptLimits, "DISCARD": &o.Discard, "STOPPED": &o.Stopped,
		"IGNOREPREFLIGHT": &o.IgnorePreflight, "ACCEPTLOSS": &o.AcceptLoss,
	}
next:
	for _, arg := range args {
		for keyword := range strings.FieldsSeq(allowed) {
			if command.IsKeyword(arg, keyword) {
				*flags[keyword] = true
				continue next
			}
		}
		return resp.ErrSyntax
	}
	return nil
}

func (a api) importSpec() *command.Spec {
	return container("import", "A container for commands that import data from a running Redis server.",
		namesServer(durable(stateSpec("start", -3, "<host:port | SENTINEL host:port name | CLUSTER host:port> [BYSCAN] [ACCEPTLIMITS] [DISCARD]",
			"Checks that all data on a Redis server can be imported, then starts replicating from it.", a.change(a.importStart)))),
		stateSpec("status", 2, "", "Returns the progress of the import.", a.peerStatus).Unaudited(),
		durable(stateSpec("cutover", -2, "[STOPPED] [ACCEPTLOSS] [IGNOREPREFLIGHT]", "Fences the source server, so that this cluster starts accepting writes.",
			a.withOptions("STOPPED ACCEPTLOSS IGNOREPREFLIGHT", func(ctx context.Context, o Options) (string, error) { return a.cfg.Importer.Cutover(ctx, o) }))),
		durable(stateSpec("abort", -2, "[DISCARD]", "Cancels the import and deletes the imported keys. The source server continues to serve clients.",
			a.withOptions("DISCARD", func(ctx context.Context, o Options) (string, error) { return a.cfg.Importer.Abort(ctx, o) }))),
		durable(stateSpec("finish", 2, "", "Ends all contact with the source server and its Sentinels after a cutover.",
			a.change(func(ctx context.Context, _ [][]byte) (string, error) { return a.cfg.Importer.Finish(ctx) }))),
		namesServer(durable(stateSpec("rollback", -2, "[host:port]", "Fences this cluster and returns its data to Redis.", a.change(a.importRollback)))),
	)
}

// change adapts a subcommand of IMPORT or STANDBY. run receives the arguments that follow the
// subcommand's name.
func (a api) change(run func(ctx context.Context, args [][]byte) (warning string, err error)) handler {
	return func(c Conn, args [][]byte) resp.Value {
		if a.cfg.Peer == nil {
			return resp.Err(resp.ErrInternal)
		}
		warning, err := run(c.Context(), args[2:])
		return warningReply(c, warning, err)
	}
}

// withOptions is like change, for a subcommand whose arguments are among the allowed keywords.
func (a api) withOptions(allowed string, run func(ctx context.Context, o Options) (warning string, err error)) handler {
	return a.change(func(ctx context.Context, args [][]byte) (string, error) {
		var o Options
		if err := o.parse(args, allowed); err != nil {
			return "", err
		}
		return run(ctx, o)
	})
}

func (a api) importStart(ctx context.Context, args [][]byte) (string, error) {
	var from ImportSource
	switch {
	case len(args) >= 3 && command.IsKeyword(args[0], "SENTINEL") && len(args[2]) > 0:
		from.Addr, from.Name, args = string(args[1]), string(args[2]), args[3:]
	case len(args) >= 2 && command.IsKeyword(args[0], "CLUSTER"):
		from.Addr, from.Cluster, args = string(args[1]), true, args[2:]
	default:
		from.Addr, args = string(args[0]), args[1:]
	}
	var o Options
	if err := o.parse(args, "BYSCAN ACCEPTLIMITS DISCARD"); err != nil {
		return "", err
	}
	if !ValidAddr(from.Addr) {
		return "", errAddress
	}
	return a.cfg.Importer.Start(ctx, from, o)
}

const errAddress = resp.Error("ERR The address of the Redis server must be HOST:PORT")

func (a api) importRollback(ctx context.Context, args [][]byte) (string, error) {
	switch {
	case len(args) == 0:
		return a.cfg.Importer.Rollback(ctx, "")
	case len(args) > 1:
		return "", resp.ErrSyntax
	case !ValidAddr(string(args[0])):
		return "", errAddress
	}
	return a.cfg.Importer.Rollback(ctx, string(args[0]))
}

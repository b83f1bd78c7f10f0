package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/migrate/redisfiles"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

type importOptions struct {
	path                string
	replace, acceptLoss bool
	server              server
}

func (p program) importCommand() *cobra.Command {
	var o importOptions
	cmd := &cobra.Command{
		Use:   "import --from-file PATH",
		Short: "Import data from Redis files or a running Redis server",
		Long: `Load a dump.rdb, an appendonly.aof or an appendonlydir from Redis 2.6 to 8.8 or
Valkey 7 to 9 into a running cluster. To migrate from a running Redis server
instead, see "holdfast import start --help".

Stop Redis first, or the files may lack its latest writes. The files are not
modified. The import first reports their contents and anything it cannot load.
Keys keep their expire times, and expired keys are skipped. For an append-only
file, keys changed since the last rewrite are held in this process's memory.
In a sharded deployment, each key goes to its shard, and functions go to all shards.

If the import is interrupted, rerun it with --replace. The exit code is 0 on
success, 1 on failure and 2 for invalid arguments.`,
		Example: `  holdfast import --from-file /var/lib/redis/dump.rdb --server 10.0.0.4:6379
  holdfast import start --from 10.0.0.1:6379 --server 10.0.0.4:6379`,
	}
	cmd.AddCommand(p.importStartCommand(), p.importStatusCommand(), p.importCutoverCommand(), p.importAbortCommand(),
		p.importFinishCommand(), p.importRollbackCommand())
	set := cmd.Flags()
	set.StringVar(&o.path, "from-file", "", "`PATH` of the RDB file, AOF file or AOF directory")
	set.BoolVar(&o.replace, "replace", false, "import into a non-empty cluster, overwriting existing keys")
	set.BoolVar(&o.acceptLoss, "accept-loss", false, "skip keys that cannot be imported")
	return o.server.attach(p, cmd, func(ctx context.Context) error {
		if o.path == "" {
			return usagef("--from-file or a subcommand is required")
		}
		return o.run(ctx, p)
	})
}

// run performs the import. It validates all records before writing any.
func (o importOptions) run(ctx context.Context, p program) error {
	preferOOMKill()
	w := &writer{server: o.server, environ: p.environ, known: []string{o.server.addr}}
	if err := w.connect(ctx); err != nil {
		return err
	}
	shards, err := newRouter(ctx, w)
	if err != nil {
		return err
	}
	defer shards.close()
	t, err := shards.target(ctx)
	if err != nil {
		return err
	}
	data, err := redisfiles.Open(ctx, o.path)
	if err != nil {
		return err
	}
	defer data.Close()
	c := recordStats{target: t, lost: map[string]int{}}
	if err := data.Records(ctx, c.add); err != nil {
		return fmt.Errorf("%s: %w", o.path, err)
	}
	c.report(p.stdout, o.path, data)
	switch {
	case len(c.lost) > 0 && !o.acceptLoss:
		return errors.New("nothing was written because some data cannot be imported; add --accept-loss to skip it")
	case t.hasKeys && !o.replace:
		return errors.New("nothing was written because the cluster is not empty; add --replace to overwrite existing keys")
	}
	start := clock.System{}.Boot()
	written, err := o.copy(ctx, p, data, shards, t)
	took := (clock.System{}.Boot() - start).Seconds()
	if err != nil {
		return fmt.Errorf("import failed after %d keys: %w; retry with --replace to overwrite the partial import", written, err)
	}
	fmt.Fprintf(p.stdout, "keys written: %d, in %.1f s\n", written, took)
	return nil
}

// Limits on the size of a batch of records. After an error, the whole batch is retried.
const (
	maxBatchRecords = 10_000
	maxBatchBytes   = 4 << 20
)

const progressInterval = 10 * time.Second

// copy writes all importable records and returns the number of keys written.
func (o importOptions) copy(ctx context.Context, p program, data *redisfiles.Data, shards *router, t target) (written int, err error) {
	var batch []rdb.Record
	size := 0
	lastProgress := clock.System{}.Boot()
	flush := func() error {
		if err := shards.write(ctx, batch, t.maxBytes); err != nil {
			return err
		}
		for i := range batch {
			if batch[i].Library == nil {
				written++
			}
		}
		batch, size = batch[:0], 0
		if now := (clock.System{}).Boot(); now-lastProgress > progressInterval {
			lastProgress = now
			fmt.Fprintf(p.stdout, "keys written: %d so far\n", written)
		}
		return nil
	}
	err = data.Records(ctx, func(r *rdb.Record) error {
		if t.expired(r) || o.acceptLoss && t.rejectReason(r) != "" {
			return nil
		}
		batch = append(batch, *r)
		if size += len(r.Payload); len(batch) < maxBatchRecords && size < maxBatchBytes {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return written, err
}

// target holds the limits and state of the destination cluster that are relevant to an import.
type target struct {
	databases int
	maxBytes  int64 // maximum size of a string or collection element
	now       int64 // cluster time, in Unix ms
	hasKeys   bool
	sharded   bool
}

func (t *target) expired(r *rdb.Record) bool { return r.ExpireTime != 0 && r.ExpireTime <= t.now }

// rejectReason returns why a record cannot be imported, or "" if it can.
func (t *target) rejectReason(r *rdb.Record) string {
	if r.Unsupported != "" {
		return r.Unsupported
	}
	if t.sharded && r.DB != 0 {
		return fmt.Sprintf("key in database %d (shards have only database 0)", r.DB)
	}
	if r.DB >= t.databases {
		return fmt.Sprintf("key in database %d (the cluster has %d databases)", r.DB, t.databases)
	}
	err := r.Commands(t.maxBytes, func(args [][]byte) error {
		for _, arg := range args {
			if int64(len(arg)) > t.maxBytes {
				return rdb.ErrTooLarge
			}
		}
		return nil
	})
	switch {
	case errors.Is(err, rdb.ErrTooLarge):
		return fmt.Sprintf("string or element larger than %d bytes", t.maxBytes)
	case errors.Is(err, rdb.ErrStreamName):
		return err.Error()
	case err != nil:
		return "corrupt value"
	}
	return ""
}

var kindNames = [...]string{rdb.String: "strings", rdb.List: "lists", rdb.Set: "sets", rdb.SortedSet: "sorted sets", rdb.Hash: "hashes", rdb.StreamKind: "streams"}

// recordStats counts records by type and outcome.
type recordStats struct {
	target             target
	kinds              [len(kindNames)]int
	libraries, expired int
	lost               map[string]int // number of records that cannot be imported, by reason
}

func (c *recordStats) add(r *rdb.Record) error {
	if c.target.expired(r) {
		c.expired++
		return nil
	}
	if reason := c.target.rejectReason(r); reason != "" {
		c.lost[reason]++
		return nil
	}
	if r.Library != nil {
		c.libraries++
		return nil
	}
	c.kinds[r.Kind()]++
	return nil
}

func (c *recordStats) report(out io.Writer, path string, data *redisfiles.Data) {
	notes := data.Metadata()
	fmt.Fprint(out, path)
	for _, server := range []string{"redis", "valkey"} {
		if version := notes[server+"-ver"]; version != "" {
			fmt.Fprintf(out, ", written by %s %q", server, version)
		}
	}
	if seconds, err := strconv.ParseInt(notes["ctime"], 10, 64); err == nil {
		fmt.Fprintf(out, " at %s", time.Unix(seconds, 0).UTC().Format(time.RFC3339))
	}
	fmt.Fprintln(out)
	for _, remark := range data.Warnings() {
		fmt.Fprintln(out, remark)
	}
	line := func(n int, what string) {
		if n > 0 {
			fmt.Fprintf(out, "  %s: %d\n", what, n)
		}
	}
	for kind, n := range c.kinds {
		line(n, kindNames[kind])
	}
	line(c.libraries, "function libraries")
	line(c.expired, "expired (skipped)")
	if len(c.lost) > 0 {
		fmt.Fprintln(out, "Cannot be imported:")
		for _, reason := range slices.Sorted(maps.Keys(c.lost)) {
			line(c.lost[reason], reason)
		}
	}
}

// target queries the master for its limits and state.
func (w *writer) target(ctx context.Context) (t target, err error) {
	// Check up front that the user may run SELECT. If SELECT were denied later, keys would be
	// written to the wrong database.
	if _, err := w.conn.Do(ctx, "SELECT", "0"); err != nil {
		return t, err
	}
	config, err := w.conn.Do(ctx, "CONFIG", "GET", "databases", "proto-max-bulk-len")
	if err != nil {
		return t, err
	}
	for pair := range slices.Chunk(config.Elems(), 2) {
		n, err := strconv.ParseInt(string(pair[len(pair)-1].Bytes()), 10, 64)
		if err != nil {
			return t, err
		}
		if string(pair[0].Bytes()) == "databases" {
			t.databases = int(n)
		} else {
			t.maxBytes = n
		}
	}
	keys, err := w.conn.Do(ctx, "INFO", "keyspace")
	if err != nil {
		return t, err
	}
	t.hasKeys = strings.Contains(string(keys.Bytes()), ":keys=")
	now, err := w.conn.Do(ctx, "TIME")
	if err != nil {
		return t, err
	}
	if len(now.Elems()) == 2 {
		seconds, err := strconv.ParseInt(string(now.Elems()[0].Bytes()), 10, 64)
		if err != nil {
			return t, err
		}
		t.now = seconds * 1000
	}
	return t, nil
}

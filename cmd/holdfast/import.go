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
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// importOrder is what the arguments of "holdfast import" ask for.
type importOrder struct {
	path                string
	replace, acceptLoss bool
	server              server
}

func (p program) importCommand() *cobra.Command {
	var o importOrder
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

If the import is interrupted, repeat it with --replace. The exit code is 0 on
success, 1 on failure and 2 for invalid arguments.`,
		Example: `  holdfast import --from-file /var/lib/redis/dump.rdb --server 10.0.0.4:6379
  holdfast import start --from 10.0.0.1:6379 --server 10.0.0.4:6379`,
	}
	cmd.AddCommand(p.importStartCommand(), p.importStatusCommand(), p.importCutoverCommand(), p.importAbortCommand())
	set := cmd.Flags()
	set.StringVar(&o.path, "from-file", "", "`PATH` of the RDB file, AOF file or AOF directory")
	set.BoolVar(&o.replace, "replace", false, "import into a non-empty cluster, overwriting existing keys")
	set.BoolVar(&o.acceptLoss, "accept-loss", false, "skip keys that cannot be imported")
	return o.server.attach(cmd, func(ctx context.Context) error {
		if o.path == "" {
			return usagef("--from-file or a subcommand is required")
		}
		return o.run(ctx, p)
	})
}

// run looks at everything before it writes anything.
func (o importOrder) run(ctx context.Context, p program) error {
	yieldMemory()
	w := &writer{server: o.server, environ: p.environ, known: []string{o.server.addr}}
	if err := w.connect(ctx); err != nil {
		return err
	}
	defer w.close()
	t, err := w.target(ctx)
	if err != nil {
		return err
	}
	data, err := redisfiles.Open(ctx, o.path)
	if err != nil {
		return err
	}
	defer data.Close()
	c := census{target: t, lost: map[string]int{}}
	if err := data.Records(ctx, c.add); err != nil {
		return fmt.Errorf("%s: %w", o.path, err)
	}
	c.report(p.stdout, o.path, data)
	switch {
	case len(c.lost) > 0 && !o.acceptLoss:
		return errors.New("nothing was written; to go on without what cannot be taken, add --accept-loss")
	case t.hasKeys && !o.replace:
		return errors.New("nothing was written, because the cluster has keys; to replace those of the same name, add --replace")
	}
	began := clock.System{}.Boot()
	written, err := o.copy(ctx, p, data, w, t)
	took := (clock.System{}.Boot() - began).Seconds()
	if err != nil {
		return fmt.Errorf("after %d keys: %w; repeat it with --replace", written, err)
	}
	fmt.Fprintf(p.stdout, "keys written: %d, in %.1f s\n", written, took)
	return nil
}

// Bounds of what is written together. An error has all of it repeated.
const (
	recordsTogether = 10_000
	bytesTogether   = 4 << 20
)

// progressEvery is the time between two lines about the progress.
const progressEvery = 10 * time.Second

// copy writes all that can be taken, and returns the number of keys.
func (o importOrder) copy(ctx context.Context, p program, data *redisfiles.Data, w *writer, t target) (written int, err error) {
	var batch []rdb.Record
	size := 0
	shown := clock.System{}.Boot()
	flush := func() error {
		if err := w.write(ctx, batch, t.maxBytes); err != nil {
			return err
		}
		for i := range batch {
			if batch[i].Library == nil {
				written++
			}
		}
		batch, size = batch[:0], 0
		if now := (clock.System{}).Boot(); now-shown > progressEvery {
			shown = now
			fmt.Fprintf(p.stdout, "keys written: %d so far\n", written)
		}
		return nil
	}
	err = data.Records(ctx, func(r *rdb.Record) error {
		if t.expired(r) || o.acceptLoss && t.refuses(r) != "" {
			return nil
		}
		batch = append(batch, *r)
		if size += len(r.Payload); len(batch) < recordsTogether && size < bytesTogether {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return written, err
}

// target is what an import must know about the cluster.
type target struct {
	databases int
	maxBytes  int64 // of an element
	now       int64 // ms since 1970, by its clock
	hasKeys   bool
}

// expired reports whether a key is due.
func (t *target) expired(r *rdb.Record) bool { return r.Deadline != 0 && r.Deadline <= t.now }

// refuses says why the cluster cannot take a record, "" if it can.
func (t *target) refuses(r *rdb.Record) string {
	if r.Lost != "" {
		return r.Lost
	}
	if r.DB >= t.databases {
		return fmt.Sprintf("key of database %d, where the cluster has %d databases", r.DB, t.databases)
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
		return fmt.Sprintf("value with more than %d bytes in one piece", t.maxBytes)
	case err != nil:
		return "damaged value"
	}
	return ""
}

// kindNames are the types of values.
var kindNames = [...]string{rdb.String: "strings", rdb.List: "lists", rdb.Set: "sets", rdb.SortedSet: "sorted sets", rdb.Hash: "hashes"}

// census counts records.
type census struct {
	target             target
	kinds              [len(kindNames)]int
	libraries, expired int
	lost               map[string]int // by the reason
}

func (c *census) add(r *rdb.Record) error {
	if c.target.expired(r) {
		c.expired++
		return nil
	}
	if reason := c.target.refuses(r); reason != "" {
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

// report says what the files have.
func (c *census) report(out io.Writer, path string, data *redisfiles.Data) {
	notes := data.Notes()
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
	for _, remark := range data.Remarks() {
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
	line(c.libraries, "libraries of functions")
	line(c.expired, "expired, and left out")
	if len(c.lost) > 0 {
		fmt.Fprintln(out, "This cannot be taken:")
		for _, reason := range slices.Sorted(maps.Keys(c.lost)) {
			line(c.lost[reason], reason)
		}
	}
}

// target asks the master what an import must know.
func (w *writer) target(ctx context.Context) (t target, err error) {
	// Without the right to select a database, keys would end in another one.
	if _, err := w.conn.do(ctx, "SELECT", "0"); err != nil {
		return t, err
	}
	config, err := w.conn.do(ctx, "CONFIG", "GET", "databases", "proto-max-bulk-len")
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
	keys, err := w.conn.do(ctx, "INFO", "keyspace")
	if err != nil {
		return t, err
	}
	t.hasKeys = strings.Contains(string(keys.Bytes()), ":keys=")
	now, err := w.conn.do(ctx, "TIME")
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

// passing are the first words of errors after which a command can be repeated.
var passing = []string{"READONLY", "INDOUBT", "MASTERDOWN", "LOADING", "CLUSTERDOWN", "TRYAGAIN", "UNBLOCKED"}

// passes reports whether an error may be gone at the next attempt, perhaps at another node.
func passes(err error) bool {
	refused := resp.Error("")
	if !errors.As(err, &refused) {
		return true // the connection has ended
	}
	word, _, _ := strings.Cut(string(refused), " ")
	return slices.Contains(passing, word)
}

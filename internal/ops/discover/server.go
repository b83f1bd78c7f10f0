package discover

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/ownerpath"
)

// Only one small batch is in flight at a time, so other clients never wait for long.
const (
	batchKeys   = 256
	batchBytes  = 1 << 20
	maxKeyBytes = 1024
)

// server sends the commands that a discovery needs.
type server struct{ Conn }

func (s server) do(ctx context.Context, command ...string) (resp.Value, error) {
	replies, err := s.Pipeline(ctx, command)
	if err != nil {
		return resp.None, err
	}
	return replies[0], replyError(command, replies[0])
}

func replyError(command []string, reply resp.Value) error {
	if reply.IsError() {
		return fmt.Errorf("%s failed: %w", command[0], resp.Error(reply.Bytes()))
	}
	return nil
}

var keyspaceLine = regexp.MustCompile(`(?m)^db(\d+):`)

// prepare keeps the connection's reads from affecting eviction, if the user may ask for that, and
// returns the databases that have keys.
func (s server) prepare(ctx context.Context) (databases []int, err error) {
	if _, err := s.Pipeline(ctx, []string{"CLIENT", "NO-TOUCH", "ON"}); err != nil {
		return nil, err
	}
	info, err := s.do(ctx, "INFO", "keyspace")
	for _, match := range keyspaceLine.FindAllSubmatch(info.Bytes(), -1) {
		db, _ := strconv.Atoi(string(match[1]))
		databases = append(databases, db)
	}
	return databases, err
}

func (s server) selectDatabase(ctx context.Context, db int) error {
	_, err := s.do(ctx, "SELECT", strconv.Itoa(db))
	return err
}

// scan selects db and passes its keys with the given prefix to visit, until visit returns false.
func (s server) scan(ctx context.Context, db int, prefix string, visit func(keys []string) (more bool, err error)) error {
	if err := s.selectDatabase(ctx, db); err != nil {
		return err
	}
	for cursor := "0"; ; {
		reply, err := s.do(ctx, "SCAN", cursor, "COUNT", strconv.Itoa(batchKeys))
		if err != nil {
			return err
		}
		if len(reply.Elems()) != 2 {
			return errors.New("malformed reply to SCAN")
		}
		var keys []string
		for _, name := range reply.Elems()[1].Elems() {
			if key := string(name.Bytes()); len(key) <= maxKeyBytes && strings.HasPrefix(key, prefix) {
				keys = append(keys, key)
			}
		}
		cursor = string(reply.Elems()[0].Bytes())
		if more, err := visit(keys); err != nil || !more || cursor == "0" {
			return err
		}
	}
}

// An entry is a string or hash key.
type entry struct {
	key    string
	value  []byte
	fields []resp.Value // names and values; nil for a string
}

// strings yields the name and value of each field of a hash, or nil and the value of a string.
func (e entry) strings() iter.Seq2[[]byte, []byte] {
	return func(yield func(field, value []byte) bool) {
		if e.fields == nil {
			yield(nil, e.value)
		}
		for i := 0; i+1 < len(e.fields) && yield(e.fields[i].Bytes(), e.fields[i+1].Bytes()); {
			i += 2
		}
	}
}

// read applies path to e as a policy would.
func (e entry) read(path *ownerpath.Path) ownerpath.Result {
	name, inHash := path.Field()
	if inHash != (e.fields != nil) {
		return ownerpath.Result{Kind: ownerpath.Unreadable}
	}
	for field, value := range e.strings() {
		if slices.Equal(field, name) {
			return path.Read(nil, value, keyWork, ownerpath.NewestLevel)
		}
	}
	return ownerpath.Result{Kind: ownerpath.Anonymous}
}

var readCommands = map[string]string{"string": "GET", "hash": "HGETALL"}

// fetch passes the strings and hashes among keys to visit, and returns the number that it skipped
// because of their size.
func (s server) fetch(ctx context.Context, keys []string, visit func(entry)) (skipped int, err error) {
	for batch := range slices.Chunk(keys, batchKeys) {
		sizes, err := s.measure(ctx, batch)
		if err != nil {
			return 0, err
		}
		var reads [][]string
		var total int64
		for i, key := range batch {
			switch command, size := readCommands[string(sizes[2*i].Bytes())], sizes[2*i+1].Int64(); {
			case command == "":
			case size > maxValueBytes:
				skipped++
			default:
				reads, total = append(reads, []string{command, key}), total+size
			}
			if total >= batchBytes || i == len(batch)-1 {
				if err := s.read(ctx, reads, visit); err != nil {
					return 0, err
				}
				reads, total = nil, 0
			}
		}
	}
	return skipped, nil
}

// measure returns the type and the size of each key.
func (s server) measure(ctx context.Context, keys []string) ([]resp.Value, error) {
	var commands [][]string
	for _, key := range keys {
		commands = append(commands, []string{"TYPE", key}, []string{"MEMORY", "USAGE", key})
	}
	replies, err := s.Pipeline(ctx, commands...)
	if i := slices.IndexFunc(replies, resp.Value.IsError); i >= 0 {
		err = replyError(commands[i], replies[i])
	}
	return replies, err
}

// read executes GET and HGETALL commands. It ignores keys that were deleted or replaced meanwhile.
func (s server) read(ctx context.Context, commands [][]string, visit func(entry)) error {
	replies, err := s.Pipeline(ctx, commands...)
	for i, reply := range replies {
		switch key := commands[i][1]; {
		case reply.Kind() == resp.KindBulk:
			visit(entry{key: key, value: reply.Bytes()})
		case len(reply.Elems()) > 0:
			visit(entry{key: key, fields: reply.Elems()})
		case reply.IsError() && !strings.HasPrefix(string(reply.Bytes()), "WRONGTYPE"):
			return replyError(commands[i], reply)
		}
	}
	return err
}

// counts is the reply to SESSION DRYRUN.
type counts struct{ keys, owned, anonymous, unreadable int64 }

func (s server) dryRun(ctx context.Context, db int, scope []string) (counts, error) {
	if err := s.selectDatabase(ctx, db); err != nil {
		return counts{}, err
	}
	reply, err := s.do(ctx, append([]string{"SESSION", "DRYRUN"}, scope...)...)
	n := map[string]int64{}
	for list := reply.Elems(); len(list) > 1; list = list[2:] {
		n[string(list[0].Bytes())] = list[1].Int64()
	}
	return counts{n["keys"], n["owned"], n["anonymous"], n["unreadable"]}, err
}

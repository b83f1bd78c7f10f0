//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// valueShape describes a kind of value whose memory usage is measured.
type valueShape struct {
	name string
	keys int // number of keys to create
	per  int // number of elements per value if usage is reported per element; otherwise 1
	// write returns the commands that write value i. Each value is written in two rounds; the
	// second replaces the contents with different data of the same length.
	write func(i, round int) [][]string
}

// valueShapes returns values that are typical of session stores.
func valueShapes() []valueShape {
	return []valueShape{
		{name: "string of 512 B", keys: 50_000, per: 1, write: func(i, round int) [][]string {
			return [][]string{{"SET", sessionKey(i), strings.Repeat(strconv.Itoa(round), 512)}}
		}},
		{name: "hash of 6 fields, 650 B", keys: 50_000, per: 1, write: func(i, round int) [][]string {
			cmd := []string{"HSET", sessionKey(i)}
			for f := range 6 {
				cmd = append(cmd, fmt.Sprintf("attribute%d", f), strings.Repeat(strconv.Itoa(round), 98))
			}
			return [][]string{cmd}
		}},
		{name: "set of 20 ids of 32 B", keys: 50_000, per: 1, write: func(i, round int) [][]string {
			add, remove := []string{"SADD", sessionKey(i)}, []string{"SREM", sessionKey(i)}
			for id := range 20 {
				add = append(add, fmt.Sprintf("%032x", (2*i+round)<<16+id))
				remove = append(remove, fmt.Sprintf("%032x", 2*i<<16+id))
			}
			return [][]string{add, remove}[:1+round]
		}},
		{name: "sorted set of 10,000 members of 32 B, per member", keys: 10, per: 10_000, write: func(i, round int) [][]string {
			var commands [][]string
			for member := range 10_000 {
				commands = append(commands, []string{"ZADD", sessionKey(i), strconv.Itoa(1_700_000_000_000 + 7919*member*(1+round)%10_007), fmt.Sprintf("%032x", member)})
			}
			return commands
		}},
	}
}

func sessionKey(i int) string { return fmt.Sprintf("session:%032x", i) }

// runMemory prints the memory usage of each value shape in redis-server and Holdfast, after writing
// every value twice.
func runMemory(args []string, out, progress io.Writer) error {
	flags := flag.NewFlagSet("bench memory", flag.ContinueOnError)
	flags.SetOutput(progress)
	sessions := flags.Int("sessions", 0, "load this many sessions (for example 1000000) and measure process memory instead of memory per value")
	rounds := flags.Int("rounds", 8, "with -sessions, number of rounds for measuring CPU time per write")
	against := flags.String("against", "", "with -sessions, also measure Holdfast built at this commit")
	if err := flags.Parse(args); err != nil || flags.NArg() > 0 {
		return errors.Join(err, errors.New("bench memory takes no arguments"))
	}
	if *sessions > 0 {
		return runResident(*sessions, *rounds, *against, out, progress)
	}
	var b strings.Builder
	b.WriteString("| value | redis-server, bytes | Holdfast, bytes | MEMORY USAGE |\n|---|---:|---:|---:|\n")
	for _, k := range valueShapes() {
		redisBytes, err := memoryOfRedis(k, progress)
		if err != nil {
			return err
		}
		holdfastBytes, reported, err := memoryOfStore(k)
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "| %s | %d | %d | %d |\n", k.name, redisBytes, holdfastBytes, reported)
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// each calls fn for every command of both write rounds.
func (k *valueShape) each(fn func(cmd []string) error) error {
	for round := range 2 {
		for i := range k.keys {
			for _, cmd := range k.write(i, round) {
				if err := fn(cmd); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// memoryOfRedis returns the bytes per value in redis-server, according to used_memory.
func memoryOfRedis(k valueShape, progress io.Writer) (each int64, err error) {
	h := newHost(progress)
	defer h.close()
	err = h.guard(func() error {
		client, err := testkit.Dial(testkit.StartRedis(h, "--save", "").Addr(), time.Minute)
		if err != nil {
			return err
		}
		defer client.Close()
		before, err := usedMemory(client)
		if err != nil {
			return err
		}
		const batchSize = 1000
		var batch [][]string
		send := func() error {
			_, err := client.Pipeline(batch...)
			batch = batch[:0]
			return err
		}
		err = k.each(func(cmd []string) error {
			if batch = append(batch, cmd); len(batch) < batchSize {
				return nil
			}
			return send()
		})
		if err = errors.Join(err, send()); err != nil {
			return err
		}
		after, err := usedMemory(client)
		each = (after - before) / int64(k.keys*k.per)
		return err
	})
	return each, err
}

func usedMemory(client *testkit.Client) (int64, error) {
	info, err := client.Do("INFO", "memory")
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(info.Text), "used_memory:")
	number, _, _ := strings.Cut(rest, "\r")
	return strconv.ParseInt(number, 10, 64)
}

// memoryOfStore returns the bytes per value in Holdfast, both as heap growth and as reported by
// MEMORY USAGE. It uses a bare store to exclude the memory of a node's log and connections.
func memoryOfStore(k valueShape) (each, reported int64, err error) {
	table, err := command.Join(command.DataSpecs())
	if err != nil {
		return 0, 0, err
	}
	before := liveHeap()
	s := store.New(1)
	err = k.each(func(cmd []string) (err error) {
		args := make([][]byte, len(cmd))
		for i := range cmd {
			args[i] = []byte(cmd[i])
		}
		spec, err := table.Lookup(args)
		if err != nil {
			return err
		}
		s.Update(1, 1, func(tx *store.Tx) {
			tx.Begin(0)
			if reply := spec.Do.Apply(tx, args); reply.IsError() {
				err = errors.New(string(reply.Bytes()))
			}
		})
		return err
	})
	values := int64(k.keys * k.per)
	each, reported = (liveHeap()-before)/values, s.Stats(1).UsedBytes/values
	runtime.KeepAlive(s)
	return each, reported, err
}

// liveHeap returns the heap size in bytes after garbage collection.
func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // the second cycle empties sync.Pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

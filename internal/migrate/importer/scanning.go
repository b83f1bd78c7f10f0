package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// A managed service lets nobody follow it as a replica, a Redis before 7.0 sends its replicas TTLs
// instead of deadlines, and a Redis Cluster has several masters. From these the keys are read with
// SCAN, DUMP and PTTL. Each pass reads all keys, writes here what differs from the pass before, and
// removes what is gone there. SCAN may miss what changes meanwhile. So nobody must write during the
// last pass, which ends the cut-over.

const (
	// keysTogether is how many keys are asked for at once. Others wait for a Redis no longer than
	// for that.
	keysTogether = 250
	// restBetween is the shortest time between two passes. It is also no shorter than a pass, so
	// that the Redis has half of its time for others.
	restBetween = 10 * time.Second
	// sameDeadline is by how many ms a deadline may seem to change though it does not: it is
	// measured.
	sameDeadline = 20
)

// scanner reads the keys of other servers. The zero scanner must not be used.
type scanner struct {
	m     *Importer
	seed  maphash.Seed
	term  uint64              // in which known was made
	known map[uint64]keyState // what the cluster has, by the hash of database and key
	code  string              // of the libraries
}

// keyState tells whether a key has changed.
type keyState struct {
	value    uint64 // hash of the key and its value
	deadline int64  // ms; 0 for none
}

// origin is where keys are read.
type origin struct {
	servers []*psyncclient.Client
	addrs   []string
	slots   []int  // which server has a slot of a Redis Cluster; empty for a single Redis
	layout  string // of the Redis Cluster
}

func (o *origin) close() {
	for _, c := range o.servers {
		_ = c.Close()
	}
}

// server is the one that has a key.
func (o *origin) server(key []byte) int {
	if len(o.slots) == 0 {
		return 0
	}
	return o.slots[command.SlotOf(key)]
}

// openOrigin connects to all masters of the source of an import. The caller closes the origin.
func (o otherServers) openOrigin(ctx context.Context, now *store.Import) (*origin, error) {
	from := &origin{addrs: []string{now.Source}}
	if now.Mode == store.ImportCluster {
		nodes, err := o.clusterNodes(ctx, now.Source)
		if err != nil {
			return nil, err
		}
		from.addrs, from.slots, from.layout = nodes.masters, nodes.slots, nodes.layout
	}
	for _, addr := range from.addrs {
		c, err := o.server(addr).Connect(ctx)
		if err != nil {
			from.close()
			return nil, fmt.Errorf("%s: %w", addr, err)
		}
		from.servers = append(from.servers, c)
	}
	return from, nil
}

// clusterNodes are the nodes of a Redis Cluster.
type clusterNodes struct {
	masters, replicas []string
	slots             []int // the index in masters, for each slot
	layout            string
}

// clusterNodes asks one node of a Redis Cluster for all. Each slot must have a master.
func (o otherServers) clusterNodes(ctx context.Context, addr string) (list clusterNodes, err error) {
	c, err := o.server(addr).Connect(ctx)
	if err != nil {
		return list, err
	}
	defer c.Close()
	reply, err := c.Do(ctx, "CLUSTER", "SLOTS")
	if err != nil {
		return list, err
	}
	return parseSlots(reply, addr)
}

// parseSlots reads the reply of CLUSTER SLOTS from the node at addr.
func parseSlots(reply resp.Value, addr string) (list clusterNodes, err error) {
	const slots = 1 << 14
	list.slots = make([]int, slots)
	served := 0
	own, _, _ := net.SplitHostPort(addr)
	at := func(node resp.Value) string {
		e := node.Elems()
		if len(e) < 2 {
			return ""
		}
		return net.JoinHostPort(cmp.Or(string(e[0].Bytes()), own), strconv.FormatInt(e[1].Int64(), 10))
	}
	for _, part := range reply.Elems() {
		e := part.Elems()
		if len(e) < 3 || e[0].Int64() < 0 || e[0].Int64() > e[1].Int64() || e[1].Int64() >= slots {
			return list, errors.New("its answer to CLUSTER SLOTS makes no sense")
		}
		first, last, master := int(e[0].Int64()), int(e[1].Int64()), at(e[2])
		index := slices.Index(list.masters, master)
		if index < 0 {
			index = len(list.masters)
			list.masters = append(list.masters, master)
		}
		for _, other := range e[3:] {
			if addr := at(other); !slices.Contains(list.replicas, addr) {
				list.replicas = append(list.replicas, addr)
			}
		}
		for slot := first; slot <= last; slot++ {
			list.slots[slot] = index
		}
		served += last - first + 1
		list.layout += fmt.Sprint(first, last, master, " ")
	}
	if served != slots {
		return list, fmt.Errorf("the Redis Cluster serves %d of its %d slots", served, slots)
	}
	return list, nil
}

// lastPass is the pass that ends a cut-over. It gets the error with which that has ended, or nil.
type lastPass chan error

// end ends the cut-over that waits for the pass, if there is one.
func (l *lastPass) end(err error) {
	if l == nil {
		return
	}
	select {
	case *l <- err:
	default: // it has ended already
	}
}

// scan makes one pass after the other until ctx ends or the cluster has taken over.
func (m *Importer) scan(ctx context.Context) error {
	for {
		now, err := m.currentImport(ctx)
		if err != nil || !now.IsFollowing() || now.Phase == store.ImportStopped {
			return err
		}
		last, began := m.last.Load(), m.cfg.Clock.Boot()
		if err := m.scanner(now).pass(ctx, now); err != nil {
			last.end(err)
			return err
		}
		took := m.cfg.Clock.Boot() - began
		m.lastTook.Store(int64(took))
		m.trouble.Store(nil)
		err = m.change(ctx, func(now *store.Import) error {
			switch {
			case last != nil && (last != m.last.Load() || now.Phase != store.ImportFenced):
				return errImportEnded
			case last != nil:
				now.Phase = store.ImportTakenOver
			case now.Phase == store.ImportCopying:
				now.Phase = store.ImportFollowing
			}
			return nil
		})
		last.end(err)
		if err != nil || last != nil {
			return err
		}
		if now.Phase == store.ImportCopying {
			continue // the next pass shows how long one takes that has little to write
		}
		if !clock.Sleep(ctx, max(took, restBetween)) {
			return ctx.Err()
		}
	}
}

// scanner is the one of this node. What it knows holds as long as no other node was master.
func (m *Importer) scanner(now *store.Import) *scanner {
	term := m.cfg.Cluster.Term()
	if begins := now.Phase == store.ImportCopying && now.Keys == 0; begins || m.scans == nil || m.scans.term != term {
		m.scans = &scanner{m: m, seed: maphash.MakeSeed(), term: term, known: map[uint64]keyState{}}
		m.complete.Store(0)
	}
	return m.scans
}

// pass makes the keys here equal to those there.
func (s *scanner) pass(ctx context.Context, now *store.Import) error {
	from, err := s.m.openOrigin(ctx, now)
	if err != nil {
		return err
	}
	defer from.close()
	began := s.m.cfg.Log.Now()
	c := copier{ctx: ctx, m: s.m}
	limit := s.m.cfg.Settings.Config().MaxEntryBytes
	changed := map[uint64]keyState{} // known, once the steps have been executed
	flush := func() error {
		if err := c.flush(); err != nil {
			return err
		}
		maps.Copy(s.known, changed)
		clear(changed)
		return nil
	}
	if err := s.libraries(ctx, from); err != nil {
		return err
	}
	err = from.each(ctx, limit, s.m.cfg.Log.Now, func(r *rdb.Record) error {
		c.keys++
		s.m.keysScanned.Add(1)
		key, now := s.state(r)
		if old, ok := s.known[key]; ok && old.value == now.value && near(old.deadline, now.deadline) {
			return nil
		}
		delete(s.known, key) // until it is certain that the cluster has the new one
		changed[key] = now
		if err := c.add(r, limit); err != nil {
			return err
		}
		if len(changed) < stepEffects*copySteps {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	if err == nil {
		err = s.removeGone(ctx, from)
	}
	if err == nil {
		err = s.m.sameLayout(ctx, now, from)
	}
	if err != nil {
		return err
	}
	s.m.complete.Store(began)
	return s.m.change(ctx, func(now *store.Import) error { now.Keys, now.CompleteUntil = c.keys, began; return nil })
}

func near(a, b int64) bool { return a == b || a != 0 && b != 0 && max(a-b, b-a) <= sameDeadline }

// state is what is remembered of a key.
func (s *scanner) state(r *rdb.Record) (key uint64, now keyState) {
	var h maphash.Hash
	h.SetSeed(s.seed)
	_, _ = h.Write(strconv.AppendInt(nil, int64(r.DB), 10))
	_ = h.WriteByte(' ')
	_, _ = h.Write(r.Key)
	key = h.Sum64()
	_, _ = h.Write(r.Payload)
	return key, keyState{h.Sum64(), r.ExpireTime}
}

// sameLayout returns an error if slots of a Redis Cluster have moved since from was made: keys may
// have moved past the pass.
func (o otherServers) sameLayout(ctx context.Context, now *store.Import, from *origin) error {
	if now.Mode != store.ImportCluster {
		return nil
	}
	nodes, err := o.clusterNodes(ctx, now.Source)
	if err == nil && nodes.layout != from.layout {
		err = errors.New("the Redis Cluster has moved slots meanwhile")
	}
	return err
}

// each calls fn with every key that is there all the time, and perhaps with others. The record is
// fn's. now is the current cluster time in ms.
func (o *origin) each(ctx context.Context, limit int64, now func() int64, fn func(r *rdb.Record) error) error {
	for i, c := range o.servers {
		space, err := c.Info(ctx, "keyspace")
		if err != nil {
			return err
		}
		for name := range space {
			db, err := strconv.Atoi(strings.TrimPrefix(name, "db"))
			if err != nil {
				continue
			}
			in := keyReader{c, db, limit, now}
			if err := in.each(ctx, fn); err != nil {
				return fmt.Errorf("%s: %w", o.addrs[i], err)
			}
		}
	}
	return nil
}

// use selects a database. A Redis Cluster has only the first, and may refuse the command.
func use(ctx context.Context, c *psyncclient.Client, db int) error {
	_, err := c.Do(ctx, "SELECT", strconv.Itoa(db))
	if db == 0 && psyncclient.IsReply(err) {
		return nil
	}
	return err
}

// keyReader reads the keys of one database of one server.
type keyReader struct {
	*psyncclient.Client
	db       int
	maxBytes int64        // bytes of a value
	now      func() int64 // cluster time, ms
}

// each is origin.each for this database.
func (in *keyReader) each(ctx context.Context, fn func(r *rdb.Record) error) error {
	if err := use(ctx, in.Client, in.db); err != nil {
		return err
	}
	for cursor := "0"; ; {
		page, err := in.Do(ctx, "SCAN", cursor, "COUNT", strconv.Itoa(keysTogether))
		if err != nil {
			return err
		}
		parts := page.Elems()
		if len(parts) != 2 {
			return errors.New("its answer to SCAN makes no sense")
		}
		if err := in.read(ctx, parts[1].Elems(), fn); err != nil {
			return err
		}
		if cursor = string(parts[0].Bytes()); cursor == "0" {
			return nil
		}
	}
}

// read calls fn with those of the keys that are there.
func (in *keyReader) read(ctx context.Context, keys []resp.Value, fn func(r *rdb.Record) error) error {
	asks := make([][]string, 2*len(keys))
	for i, key := range keys {
		asks[i] = []string{"PTTL", string(key.Bytes())}
		asks[len(keys)+i] = []string{"DUMP", string(key.Bytes())}
	}
	ttls, sent, read := make([]int64, len(keys)), in.now(), int64(0)
	return in.Pipeline(ctx, asks, func(i int, reply resp.Value) error {
		switch {
		case reply.IsError():
			return resp.Error(reply.Bytes())
		case i == 0:
			read = (sent + in.now()) / 2 // when the Redis has read them, about
		}
		if i < len(keys) {
			ttls[i] = reply.Int64()
			return nil
		}
		if i -= len(keys); len(reply.Bytes()) == 0 || ttls[i] == -2 {
			return nil // the key has gone since
		}
		r, err := rdb.ParseDump(reply.Bytes(), in.maxBytes)
		if err != nil {
			return err
		}
		r.DB, r.Key = in.db, keys[i].Bytes()
		if ttls[i] >= 0 {
			r.ExpireTime = read + ttls[i]
		}
		return fn(&r)
	})
}

// removeGone removes the keys that the servers do not have any more.
func (s *scanner) removeGone(ctx context.Context, from *origin) error {
	for db := range s.m.cfg.Settings.Config().Databases {
		for _, c := range from.servers {
			if err := use(ctx, c, db); psyncclient.IsReply(err) && !strings.HasPrefix(err.Error(), "BUSY") {
				return nil // it has fewer, so that nothing has come from there
			} else if err != nil {
				return err
			}
		}
		for cursor := uint64(0); ; {
			keys := make([][][]byte, len(from.servers))
			s.m.cfg.Log.View(db, func(r *store.Reader) {
				cursor = r.Scan(cursor, keysTogether, func(e *store.Entry) {
					key := []byte(e.Key())
					at := from.server(key)
					keys[at] = append(keys[at], key)
				})
			})
			for i, c := range from.servers {
				if err := s.removeAt(ctx, c, db, keys[i]); err != nil {
					return err
				}
			}
			if cursor == 0 {
				break
			}
		}
	}
	return nil
}

// removeAt removes those of the keys that a server does not have.
func (s *scanner) removeAt(ctx context.Context, c *psyncclient.Client, db int, keys [][]byte) error {
	asks := make([][]string, len(keys))
	for i, key := range keys {
		asks[i] = []string{"EXISTS", string(key)}
	}
	gone := importStep{}
	err := c.Pipeline(ctx, asks, func(i int, reply resp.Value) error {
		if reply.IsError() {
			return resp.Error(reply.Bytes())
		}
		s.m.keysScanned.Add(1)
		if reply.Int64() == 0 {
			gone.Effects = append(gone.Effects, command.Effect{DB: db, Args: [][]byte{[]byte("DEL"), keys[i]}})
			key, _ := s.state(&rdb.Record{DB: db, Key: keys[i]})
			delete(s.known, key)
		}
		return nil
	})
	if err != nil || len(gone.Effects) == 0 {
		return err
	}
	_, err = s.m.execute(ctx, []importStep{gone})
	return err
}

// libraries takes over the functions, if these have changed since the last pass.
func (s *scanner) libraries(ctx context.Context, from *origin) error {
	list, err := librariesOf(ctx, from.servers[0])
	if err != nil {
		return err
	}
	code := strings.Join(list, "\x00")
	if code == s.code {
		return nil
	}
	set := librarySet{}
	for _, library := range list {
		if err := set.add([]byte(library)); err != nil {
			return err
		}
	}
	s.code = "?" // until it is certain that the cluster has them
	if err := s.m.load(ctx, &set, 0); err != nil {
		return err
	}
	s.code = code
	return nil
}

// librariesOf is the code of the libraries of functions. Redis before 7.0 has none.
func librariesOf(ctx context.Context, c *psyncclient.Client) (list []string, err error) {
	reply, err := c.Do(ctx, "FUNCTION", "LIST", "WITHCODE")
	if psyncclient.IsReply(err) {
		return nil, nil
	}
	for _, library := range reply.Elems() {
		list = append(list, pairsOf(library)["library_code"])
	}
	return list, err
}

package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

var _ adminapi.Importer = (*Importer)(nil)

// Barred returns an error if an import or a fence blocks client writes.
func (m *Importer) Barred() error {
	return command.CheckWritable(m.cfg.Store.Import(), m.cfg.Store.Fence())
}

// Start inspects the source and starts replicating from it, provided that all its data is
// supported.
func (m *Importer) Start(ctx context.Context, from adminapi.ImportSource) (remark string, err error) {
	if !m.cfg.Cluster.IsMaster() {
		return "", m.cfg.Cluster.NotMaster("begin an import")
	}
	if host, port, err := net.SplitHostPort(from.Addr); err != nil || host == "" || port == "" {
		return "", errors.New("the address of the Redis must be HOST:PORT")
	}
	if !m.starting.TryLock() {
		return "", errors.New("an import is being started")
	}
	defer m.starting.Unlock()
	if now := m.cfg.Store.Import(); now != nil && now.Phase < store.ImportDone {
		return "", fmt.Errorf("there is an import from %s already: see IMPORT STATUS", now.Source)
	}
	if m.hasKeys() {
		return "", resp.ErrImportNotEmpty
	}
	next, err := m.startSource(ctx, from)
	if err != nil {
		return "", err
	}
	if remark, err = m.inspect(ctx, next); err != nil {
		return "", fmt.Errorf("nothing was changed: %w", err)
	}
	return remark, m.begin(ctx, next)
}

// begin has the log say that the cluster follows a source, unless it follows another one already.
func (m *Importer) begin(ctx context.Context, next *store.Import) error {
	m.disconnect() // from an earlier import
	err := m.replace(ctx, func(now *store.Import) (*store.Import, error) {
		if now != nil && now.Phase < store.ImportDone {
			return nil, errors.New("another import has begun")
		}
		next.Fence = openFences(now)
		return next, nil
	})
	if err == nil {
		m.logImport("an import from "+nameOf(next)+" begins", next)
		m.Refresh()
	}
	return err
}

func (m *Importer) hasKeys() bool { return m.keys() > 0 }

// keys is how many there are in all databases.
func (m *Importer) keys() (all int) {
	for _, db := range m.cfg.Store.Stats(m.cfg.Log.Now()).Databases {
		all += db.Keys
	}
	return all
}

// inspect examines everything that the Redis has, and finds out how it can come here. The error
// says why it cannot.
func (m *Importer) inspect(ctx context.Context, next *store.Import) (remark string, err error) {
	server := m.server(next.Source)
	watched, err := m.ask(ctx, server, next)
	if err == nil && next.Mode == store.ImportStream {
		err = m.survey(ctx, server)
	}
	if errors.Is(err, psyncclient.ErrRefused) {
		next.Mode = store.ImportScan
		remark = "this Redis cannot be followed as by a replica. Its keys are read again and again: see IMPORT STATUS before the cut-over"
		err = nil
	}
	if err == nil && next.Mode != store.ImportStream {
		err = m.surveyKeys(ctx, next)
	}
	if err != nil {
		return "", fmt.Errorf("the Redis at %s: %w", next.Source, err)
	}
	if watched && next.Name == "" {
		remark = "Sentinels watch this Redis: stop them before the cut-over, or begin with --from-sentinel"
	}
	return remark, nil
}

// ask finds out whether a server can be imported, and whether Sentinels watch it. The error is
// replica.ErrRefused if that must be done by reading its keys.
func (o otherServers) ask(ctx context.Context, server *psyncclient.Server, next *store.Import) (watched bool, err error) {
	c, err := server.Connect(ctx)
	if err != nil {
		return false, err
	}
	defer c.Close()
	about, err := c.Info(ctx, "server")
	if err != nil {
		return false, err
	}
	mode := about["redis_mode"]
	switch {
	case about["holdfast_version"] != "" || mode == "sentinel":
		return false, fmt.Errorf("it is no Redis, but runs in mode %q", mode)
	case mode == "cluster" && next.Mode != store.ImportCluster:
		return false, errors.New("it belongs to a Redis Cluster: begin with --from-cluster")
	case next.Mode == store.ImportCluster:
		return false, nil
	}
	if _, err := c.End(ctx); err != nil || next.Mode != store.ImportStream {
		return false, err
	}
	if majorVersion(about) < 7 { // they send TTLs instead of deadlines
		return false, psyncclient.ErrRefused
	}
	if _, err := readFence(ctx, c, server.Addr); psyncclient.IsReply(err) { // without its settings there is no cut-over
		return false, psyncclient.ErrRefused
	} else if err != nil {
		return false, err
	}
	return hasClient(ctx, c, sentinelName)
}

// survey reads everything that a Redis has, as a replica does, and returns what cannot be taken.
func (m *Importer) survey(ctx context.Context, server *psyncclient.Server) error {
	link, err := server.Follow(ctx, psyncclient.Position{}, m.cfg.Memory.Budget())
	if err != nil {
		return err
	}
	defer link.Close()
	l := losses{m: m, lost: map[string]int{}}
	return cmp.Or(link.Copy(m.cfg.Settings.Config().MaxEntryBytes, l.add), l.err())
}

// surveyKeys is survey for servers whose keys are read with SCAN.
func (m *Importer) surveyKeys(ctx context.Context, next *store.Import) error {
	from, err := m.openOrigin(ctx, next)
	if err != nil {
		return err
	}
	defer from.close()
	l := losses{m: m, lost: map[string]int{}}
	libraries, err := librariesOf(ctx, from.servers[0])
	for _, code := range libraries {
		_ = l.add(&rdb.Record{Library: []byte(code)}) // it never fails
	}
	if err == nil {
		err = from.each(ctx, m.cfg.Settings.Config().MaxEntryBytes, m.cfg.Log.Now, l.add)
	}
	return cmp.Or(err, l.err())
}

// losses counts what cannot be taken.
type losses struct {
	m         *Importer
	lost      map[string]int // by the reason; no more than maxReasons
	libraries librarySet
}

const maxReasons = 30

func (l *losses) add(r *rdb.Record) error {
	c := l.m.cfg.Settings.Config()
	reason := l.m.refuses(r, c.Databases, c.MaxEntryBytes)
	if reason == "" && r.Library != nil {
		if err := l.libraries.add(r.Library); err != nil {
			reason = "library of functions for which there is no room: " + err.Error()
		}
	}
	if reason == "" {
		return nil
	}
	reason = reason[:min(len(reason), longestProblem)]
	if l.lost[reason] == 0 && len(l.lost) >= maxReasons-1 { // a server can make up any number of them
		reason = "something else"
	}
	l.lost[reason]++
	return nil
}

// err lists what cannot be taken.
func (l *losses) err() error {
	if len(l.lost) == 0 {
		return nil
	}
	list := make([]string, 0, len(l.lost))
	for _, reason := range slices.Sorted(maps.Keys(l.lost)) {
		list = append(list, fmt.Sprintf("%d × %s", l.lost[reason], reason))
	}
	return fmt.Errorf("it has what cannot be taken: %s", strings.Join(list, ", "))
}

var errLarge = errors.New("value of more than max-entry-bytes")

// refuses is why a record cannot be taken, "" if it can.
func (m *Importer) refuses(r *rdb.Record, databases int, limit int64) string {
	switch {
	case r.Unsupported != "":
		return r.Unsupported
	case r.Library != nil:
		return m.refusesLibrary(r.Library)
	case r.DB >= databases:
		return "key in a database that the cluster does not have (see databases)"
	}
	err := r.Commands(limit, func(args [][]byte) error {
		size := int64(0)
		for _, a := range args {
			size += int64(len(a))
		}
		if size > limit {
			return errLarge
		}
		return nil
	})
	if err != nil {
		return err.Error()
	}
	return ""
}

// refusesLibrary tries to load a library of functions, in a store that nobody else sees.
func (m *Importer) refusesLibrary(code []byte) string {
	args := [][]byte{[]byte("FUNCTION"), []byte("LOAD"), code}
	spec, err := m.cfg.Table.Lookup(args)
	if err != nil {
		return err.Error()
	}
	var reply resp.Value
	store.New(1).Update(1, 1, func(tx *store.Tx) {
		reply = (&command.Call{Spec: spec, Args: args}).Write(tx, command.NopObserver{})
	})
	if reply.IsError() {
		return "library of functions that does not load: " + string(reply.Bytes())
	}
	return ""
}

// Abort cancels the import, deletes the imported keys, and lifts any fence on the source.
func (m *Importer) Abort(ctx context.Context) (remark string, err error) {
	if m.cfg.Store.Import().IsStandby() {
		return "", errIsStandby
	}
	return m.abort(ctx)
}

// abort is Abort for a standby, too. That keeps its keys, if all are there, and is fenced.
func (m *Importer) abort(ctx context.Context) (remark string, err error) {
	if !m.cfg.Cluster.IsMaster() {
		return "", m.cfg.Cluster.NotMaster("end an import")
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*adminTimeout)
	defer cancel()
	pass, err := m.turn(ctx)
	if err != nil {
		return "", err
	}
	defer pass()
	now := m.cfg.Store.Import()
	switch {
	case now == nil:
		return "", errNoImport
	case now.Phase == store.ImportAborted:
		return m.forget(ctx, now)
	case now.Phase == store.ImportTakenOver && !now.IsStandby():
		return m.forgetOld(ctx, now)
	}
	effects := emptying()
	keeps := now.IsStandby() && now.CompleteUntil != 0
	if keeps {
		effects = m.leftovers()
	}
	err = m.replace(ctx, func(now *store.Import) (*store.Import, error) {
		switch {
		case !now.IsFollowing():
			return nil, errTaken
		case !keeps && now.IsStandby() && now.CompleteUntil != 0:
			return nil, errors.New("all keys are here since a moment: try again, and they are kept")
		}
		next := *now
		if next.Phase = store.ImportAborted; next.IsOver() {
			return nil, nil //nolint:nilnil // no import is a value of its own
		}
		return &next, nil
	}, effects...)
	if err != nil {
		return "", err
	}
	m.disconnect()
	m.logImport("the import from "+nameOf(now)+" was ended", now)
	var remarks []string
	if err := m.unfence(ctx); err != nil && !errors.Is(err, errNoImport) {
		remarks = append(remarks, "the source cannot be reached, and may refuse writes until it can")
		wake.Notify(m.fenced)
	}
	if !now.IsStandby() {
		remarks = append(remarks, "this cluster refuses writes, because the Redis has the sessions: see IMPORT STATUS")
	}
	return strings.Join(remarks, "; "), nil
}

// forget ends what an aborted import has left: servers that cannot be reached are given up, and
// clients can write here, where nothing of the Redis is.
func (m *Importer) forget(ctx context.Context, now *store.Import) (remark string, err error) {
	return remedies(now.Fence), m.replace(ctx, func(now *store.Import) (*store.Import, error) {
		if now != nil && now.Phase != store.ImportAborted {
			return nil, errors.New("another import has begun")
		}
		return nil, nil //nolint:nilnil // no import is a value of its own
	})
}

// forgetOld ends that the cluster tries to reach a Redis from which it has taken over, unless it
// reaches it now.
func (m *Importer) forgetOld(ctx context.Context, now *store.Import) (remark string, err error) {
	if m.release(ctx, now) == nil {
		return "", errTaken
	}
	remark = fmt.Sprintf("this cluster has taken over, and keeps the sessions. If the Redis at %s is started again, it may take writes", now.Source)
	return remark, m.finish(context.WithoutCancel(ctx), now)
}

// phases are the phases of an import with what an operator can do then.
var phases = map[store.ImportPhase]struct{ name, next string }{
	store.ImportCopying:   {"copying", "Wait until the keys are copied. Applications go on with the Redis."},
	store.ImportFollowing: {"following", "The cluster has everything. When applications can be moved, send IMPORT CUTOVER."},
	store.ImportFenced:    {"cut-over", "The Redis holds up writes. Wait some seconds."},
	store.ImportStopped:   {"stopped", "IMPORT ABORT ends the import. The Redis has all data and takes the writes."},
	store.ImportTakenOver: {"taken over", "The cluster takes the writes. Lead applications here. The Redis must refuse writes, and cannot be reached: " +
		"if it exists no more, IMPORT ABORT has the cluster forget it."},
	store.ImportDone: {"done", "The cluster takes the writes. Lead applications here, and stop the Redis."},
	store.ImportAborted: {"aborted", "The Redis has the sessions, so nobody can write here. Begin another import, or send IMPORT ABORT once more: " +
		"then this cluster takes writes without them, and servers that cannot be reached are forgotten."},
}

// lagTimeout is how long Status waits for the Redis.
const lagTimeout = time.Second

// Status reports the progress of the import. Only the master reports the connection state.
func (m *Importer) Status(ctx context.Context) []adminapi.Pair {
	now := m.cfg.Store.Import()
	switch {
	case now == nil:
		return []adminapi.Pair{{Name: "phase", Value: "none"}}
	case now.IsStandby():
		return []adminapi.Pair{{Name: "phase", Value: "none"}, {Name: "next", Value: "This cluster has to do with another one: see STANDBY STATUS."}}
	}
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	phase := phases[now.Phase]
	if now.Phase == store.ImportFollowing && isFenced(now, now.Source) {
		phase.name, phase.next = "taking back", "The cut-over has failed. The Redis takes writes again as soon as it can be reached."
	}
	list := []adminapi.Pair{
		{Name: "phase", Value: phase.name},
		{Name: "redis", Value: now.Source},
		{Name: "keys-copied", Value: number(now.Keys)},
		{Name: "offset", Value: number(now.Offset)},
	}
	if now.IsFollowing() && now.Phase != store.ImportStopped && m.cfg.Cluster.IsMaster() {
		list = append(list, m.progress(ctx, now)...)
	}
	if now.StopReason != "" {
		list = append(list, adminapi.Pair{Name: "trouble", Value: now.StopReason})
	}
	if open := openFences(now); len(open) > 0 {
		var addrs []string
		for _, f := range open {
			addrs = append(addrs, f.Addr)
		}
		list = append(list, adminapi.Pair{Name: "refuse-writes", Value: strings.Join(addrs, " ")})
	}
	return append(list, adminapi.Pair{Name: "next", Value: phase.next})
}

// progress says whether there is a connection, and what the cluster lacks.
func (m *Importer) progress(ctx context.Context, now *store.Import) (list []adminapi.Pair) {
	if trouble := m.trouble.Load(); trouble != nil {
		return []adminapi.Pair{{Name: "trouble", Value: *trouble}, {Name: "missing", Value: m.missing(now)}}
	}
	switch {
	case now.Phase == store.ImportCopying:
		return nil
	case !now.Streams():
		return []adminapi.Pair{{
			Name: "cut-over", Value: fmt.Sprintf("nobody can write for about %v, in which all keys are read once more", m.passTakes()),
		}}
	}
	behind, err := m.lagBytes(ctx, now)
	if err != nil {
		return []adminapi.Pair{{Name: "trouble", Value: err.Error()}}
	}
	return []adminapi.Pair{{Name: "bytes-behind", Value: strconv.FormatInt(behind, 10)}}
}

// lagBytes is how much of the stream of the Redis is not applied yet, in bytes.
func (m *Importer) lagBytes(ctx context.Context, now *store.Import) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	c, err := m.server(now.Source).Connect(ctx)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	end, err := c.End(ctx)
	return max(0, end.Offset-max(0, m.reached.Load())), err
}

package importer

import (
	"bufio"
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// P1, P8: however a cut-over ends without success, the old Redis takes writes again, with the
// settings that it had before. It is dead at that moment, and starts later with the settings of the
// cut-over in its file.
func TestFencesAreTakenBackLater(t *testing.T) {
	old := testkit.StartRedis(t, "--"+fenceReplicas, closedReplicas) // as CONFIG REWRITE has left it
	i := startNode(t, NodeOptions{})
	m, here := i.importer, testkit.MustDial(t, i.DataAddr().String())
	phase := func() string { return string(here.MustDo(t, "IMPORT", "STATUS").Map()["phase"].Text) }
	wait := func(want string) {
		t.Helper()
		testkit.Eventually(t, soon, "the import is "+want, func() error {
			now := phase()
			return testkit.Check(now == want, "%s", now)
		})
	}
	for name, end := range map[string]struct {
		do    func()
		phase string // while the Redis is dead
		last  string
	}{
		"the master of the cluster died": {func() {}, "taking back", "following"},
		"the import was aborted":         {func() { here.MustDo(t, "IMPORT", "ABORT") }, "aborted", "aborted"},
		"the import has stopped": {func() {
			if err := m.change(t.Context(), func(now *store.Import) error { now.Phase = store.ImportStopped; return nil }); err != nil {
				t.Fatal(err)
			}
		}, "stopped", "stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			app := testkit.MustDial(t, old.Addr())
			app.MustDo(t, "CONFIG", "SET", fenceReplicas, "0")
			app.MustDo(t, "SET", "k", "v")
			here.MustDo(t, "IMPORT", "START", old.Addr())
			wait("following")
			old.Kill9()
			err := m.change(t.Context(), func(now *store.Import) error {
				now.Phase, now.Fence = store.ImportFenced, []fence{{Addr: old.Addr(), Replicas: "0", Lag: "7"}}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			end.do()
			wait(end.phase)
			old.Start()
			testkit.Eventually(t, soon, "the Redis takes writes", func() error {
				app, err := testkit.Dial(old.Addr(), soon)
				if err == nil {
					defer app.Close()
					_, err = app.Do("SET", "k", "w")
				}
				return err
			})
			wait(end.last)
			testkit.Eventually(t, soon, "nothing is left to do", func() error {
				now := i.importer.cfg.Store.Import()
				return testkit.Check(!isOpen(now), "%+v", now)
			})
			if got := testkit.MustDial(t, old.Addr()).MustDo(t, "CONFIG", "GET", fenceLag).Strings()[1]; got != "7" {
				t.Errorf("%s is %s", fenceLag, got)
			}
			here.MustDo(t, "IMPORT", "ABORT")
		})
	}
}

// P1: applications may lead to the cluster already when an import is aborted. They cannot write
// there, where nothing of the Redis is, before an operator repeats the abort. That also gives up a
// Redis that is gone for good, and says what must be set there.
func TestARedisThatIsGoneIsForgotten(t *testing.T) {
	t.Parallel()
	i := startNode(t, NodeOptions{})
	here := testkit.MustDial(t, i.DataAddr().String())
	gone := testkit.Loopback(testkit.Ports(t))
	err := i.importer.replace(t.Context(), func(*store.Import) (*store.Import, error) {
		return &store.Import{Phase: store.ImportAborted, Source: gone, Fence: []fence{{Addr: gone, Replicas: "1", Lag: "10"}}}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := here.Do("SET", "k", "v"); err == nil || !strings.Contains(err.Error(), "READONLY") {
		t.Errorf("a client that writes gets %v", err)
	}
	if said := here.MustDo(t, "IMPORT", "ABORT").String(); said != "+OK, but at "+gone+", send CONFIG SET min-slaves-to-write 1" {
		t.Errorf("it says %s", said)
	}
	if now := i.importer.cfg.Store.Import(); now != nil {
		t.Errorf("there is still %+v", now)
	}
	here.MustDo(t, "SET", "k", "v")
}

// P1: scripts of a Redis before 7.0 write although it has too few replicas. Then the fence is not
// enough.
func TestScriptsOfOldServersPassTheFence(t *testing.T) {
	for _, server := range []struct {
		version, calls string
		want           error
	}{
		{"6.2.6", "cmdstat_evalsha:calls=1", errScripts},
		{"2.8.24", "cmdstat_eval:calls=1", errScripts},
		{"6.2.6", "cmdstat_get:calls=1", nil},
		{"7.0.15", "cmdstat_eval:calls=1", nil},
	} {
		here, there := net.Pipe()
		go func() {
			in := bufio.NewReader(there)
			for _, text := range []string{"redis_version:" + server.version, server.calls} {
				_, _ = resp.ReadReply(in, 1<<10)
				_, _ = there.Write(resp.AppendBulk(nil, text+"\r\n"))
			}
		}()
		s := psyncclient.Server{Dial: func(context.Context, string, string) (net.Conn, error) { return here, nil }}
		c, err := s.Connect(t.Context())
		if err == nil {
			err = fenceHolds(t.Context(), c)
			_ = c.Close()
		}
		if !errors.Is(err, server.want) {
			t.Errorf("%s with %s: %v", server.version, server.calls, err)
		}
	}
}

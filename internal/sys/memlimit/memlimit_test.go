package memlimit_test

import (
	"runtime"
	"testing"
	"testing/fstest"

	"github.com/holdfast/holdfast/internal/sys/memlimit"
)

// The lowest limit counts, of whatever version, and also if a container sees only its own group.
func TestTheLowestLimitCounts(t *testing.T) {
	const none = "9223372036854771712\n"
	for name, tt := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"version 1": {map[string]string{
			"proc/self/cgroup":                               "5:cpu,cpuacct:/a\n4:memory:/a/b\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes":     none,
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes":   "1000\n",
			"sys/fs/cgroup/memory/a/b/memory.limit_in_bytes": none,
		}, 1000},
		"version 1, own group only": {map[string]string{
			"proc/self/cgroup":                           "4:memory:/docker/abc\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "2000\n",
		}, 2000},
		"version 2": {map[string]string{
			"proc/self/cgroup":                                       "0::/system.slice/holdfast.service\n",
			"sys/fs/cgroup/system.slice/memory.max":                  "max\n",
			"sys/fs/cgroup/system.slice/holdfast.service/memory.max": "3000\n",
		}, 3000},
		"version 2, own group only": {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "4000\n"}, 4000},
		"no limit":                  {map[string]string{"proc/self/cgroup": "0::/a\n", "sys/fs/cgroup/a/memory.max": "max\n"}, 0},
		"no control groups":         {nil, 0},
	} {
		root := fstest.MapFS{}
		for path, text := range tt.files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := memlimit.Limit(root); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}

func TestUsageExcludesGarbage(t *testing.T) {
	const size = 32 << 20
	m := memlimit.NewMeter()
	runtime.GC()
	before := m.Read()
	kept := make([]byte, size)
	runtime.GC()
	with := m.Read()
	runtime.KeepAlive(kept) // collectable from here on
	runtime.GC()
	after := m.Read()
	if with.Live-before.Live < size || after.Live > with.Live-size/2 {
		t.Errorf("live: %d, then %d with 32 MiB more, then %d", before.Live, with.Live, after.Live)
	}
	if with.Cycle <= before.Cycle || with.Other <= 0 {
		t.Errorf("got %+v after %+v", with, before)
	}
}

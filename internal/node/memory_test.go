package node

import (
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Memory freed earlier in a pipeline is available to its later writes, as in Redis.
func TestPipelineReusesFreedMemory(t *testing.T) {
	t.Parallel()
	c := single(t).dial()
	c.MustDo(t, "SET", "old", strings.Repeat("v", 2<<20))
	c.MustDo(t, "CONFIG", "SET", "maxmemory", "1mb")
	if _, err := c.Do("SET", "new", "v"); err == nil || !strings.HasPrefix(err.Error(), "OOM ") {
		t.Fatalf("beyond maxmemory SET returned %v", err)
	}
	replies, err := c.Pipeline([]string{"DEL", "old"}, []string{"SET", "new", "v"})
	if err != nil || replies[1].Type == '-' {
		t.Errorf("DEL and SET in a pipeline returned %v, %v", replies, err)
	}
}

// INFO and MEMORY STATS account for the stored scripts and functions.
func TestScriptMemoryAccounting(t *testing.T) {
	t.Parallel()
	c := single(t).dial()
	c.MustDo(t, "EVAL", "return 1", "0")
	c.MustDo(t, "SCRIPT", "LOAD", "return 2")
	c.MustDo(t, "FUNCTION", "LOAD", "#!lua name=l\nfor _, n in ipairs{'a', 'b', 'c'} do redis.register_function(n, function() end) end")
	info := testkit.ParseInfo(string(c.MustDo(t, "INFO", "memory").Text))
	for name, want := range map[string]string{"number_of_cached_scripts": "2", "number_of_libraries": "1", "number_of_functions": "3"} {
		if info[name] != want {
			t.Errorf("%s is %q, want %s", name, info[name], want)
		}
	}
	scripts, _ := strconv.Atoi(info["used_memory_scripts_eval"])
	functions, _ := strconv.Atoi(info["used_memory_functions"])
	if scripts == 0 || functions == 0 || info["used_memory_scripts"] != itoa(scripts+functions) {
		t.Errorf("scripts use %d, functions %d, both %s bytes", scripts, functions, info["used_memory_scripts"])
	}
	if stats := c.MustDo(t, "MEMORY", "STATS").Map(); string(stats["lua.caches"].Text) != itoa(scripts) || string(stats["functions.caches"].Text) != itoa(functions) {
		t.Errorf("MEMORY STATS reports %v and %v", stats["lua.caches"], stats["functions.caches"])
	}
}

// Concurrent changes to different cluster-wide settings all take effect, even though each log entry
// contains the complete set of settings.
func TestConcurrentSettingChanges(t *testing.T) {
	t.Parallel()
	m := single(t)
	for i := range 20 {
		want := map[string]string{"maxmemory": itoa(1<<30 + i), "proto-max-bulk-len": itoa(2<<20 + i)}
		var wg sync.WaitGroup
		for name, value := range want {
			wg.Go(func() {
				if _, err := m.do("CONFIG", "SET", name, value); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		for name, value := range want {
			r, err := m.do("CONFIG", "GET", name)
			if err != nil || string(r.Map()[name].Text) != value {
				t.Fatalf("%s is %v, %v, and was set to %s", name, r, err, value)
			}
		}
	}
}

// P7: a pipeline of MEMORY PURGE commands does not keep the CPU busy.
func TestMemoryPurgeIsRateLimited(t *testing.T) {
	c := single(t).dial()
	collections := func() uint32 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.NumForcedGC
	}
	before := collections()
	for range 20 {
		c.MustDo(t, "MEMORY", "PURGE")
	}
	if n := collections() - before; n != 1 {
		t.Errorf("20 calls ran %d garbage collections", n)
	}
}

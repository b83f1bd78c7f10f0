package command

import (
	"math"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func introspectionSpecs(memorySubs []*Spec) []*Spec {
	inspect := func(name, since, summary string, run func(r *store.Reader, e *store.Entry) resp.Value) *Spec {
		return &Spec{
			Name: name, Arity: 3, Group: "generic", Since: since, Complexity: "O(1)", Summary: summary, Syntax: "key",
			Tips: nondeterministic(), Keys: []Keys{{Flags: KeyRO, First: 2, Step: 1}},
			Do: Reads(parseSubKey, atEntry(run)),
		}
	}
	object := ContainerSpec("object", "2.2.3", "6.2.0", "A container for object introspection commands.",
		inspect("encoding", "2.2.3", "Returns the encoding that Redis would use for the value of a key.", encodingOf),
		inspect("freq", "4.0.0", "Returns the LFU access counter of a key. Requires an LFU eviction policy.",
			frequencyOf),
		inspect("idletime", "2.2.3", "Returns the number of seconds since a key was last accessed on this node.", idleTime),
		inspect("refcount", "2.2.3", "Returns the reference count of a value, which is always 1.",
			func(*store.Reader, *store.Entry) resp.Value { return resp.One }),
	)
	object.Sub[1].PerNode, object.Sub[2].PerNode = true, true

	memory := &Spec{
		Name: "memory", Arity: -2, Group: "server", Since: "4.0.0", Complexity: "Depends on subcommand.",
		Summary: "Inspects memory usage.",
	}
	memory.Sub = append([]*Spec{
		HelpSpec(memory, "4.0.0"),
		{
			Name: "usage", Arity: -3, Group: "server", Since: "4.0.0", Complexity: "O(1)",
			Summary: "Returns the memory used by a key and its value, in bytes.", Syntax: "key [SAMPLES count]",
			Keys: []Keys{{Flags: KeyRO, First: 2, Step: 1}},
			Do: Reads(parseMemoryUsage, atEntry(func(_ *store.Reader, e *store.Entry) resp.Value {
				return resp.Int(e.Size())
			})),
		},
	}, memorySubs...)
	return []*Spec{object, memory}
}

// HelpSpec returns the HELP subcommand of a container.
func HelpSpec(container *Spec, since string) *Spec {
	return &Spec{
		Name: "help", Arity: 2, Flags: FlagLoading | FlagStale, Group: container.Group, Since: since, Complexity: "O(1)",
		Summary: "Lists the subcommands.",
		Do:      Locally(func(Conn, [][]byte) resp.Value { return Help(container) }),
	}
}

// atEntry returns a handler that calls inspect on a key's entry, or replies with null if the key
// does not exist. The lookup does not update the key's access time.
func atEntry(inspect func(r *store.Reader, e *store.Entry) resp.Value) func(r *store.Reader, key []byte) resp.Value {
	return func(r *store.Reader, key []byte) resp.Value {
		e := r.Peek(key)
		if e == nil {
			return resp.Null
		}
		return inspect(r, e)
	}
}

// idleTime and frequencyOf report node-local statistics. As in Redis, the frequency is available
// only under an LFU eviction policy, and the idle time only under the other policies.
func idleTime(r *store.Reader, e *store.Entry) resp.Value {
	if byFrequency(r) {
		return resp.Err(resp.ErrLFU)
	}
	return resp.Int(max(r.Now()-e.AccessTime(), 0) / 1000)
}

func frequencyOf(r *store.Reader, e *store.Entry) resp.Value {
	if !byFrequency(r) {
		return resp.Err(resp.ErrNoLFU)
	}
	return resp.Int(int64(r.Frequency(e)))
}

func byFrequency(r *store.Reader) bool {
	sys := r.System()
	return sys.Settings.UsesLFU()
}

// parseMemoryUsage validates and ignores SAMPLES, because the result is always exact.
func parseMemoryUsage(args [][]byte) ([]byte, error) {
	for i := 3; i < len(args); i += 2 {
		if !is(args[i], "samples") || i+1 == len(args) {
			return nil, resp.ErrSyntax
		}
		if _, err := parseUpTo(math.MaxInt64, args[i+1], resp.ErrSyntax); err != nil {
			return nil, err
		}
	}
	return args[2], nil
}

package command

import (
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// introspectionSpecs are OBJECT, and MEMORY with further subcommands.
func introspectionSpecs(ofMemory []*Spec) []*Spec {
	object := &Spec{
		Name: "object", Arity: -2, Group: "generic", Since: "2.2.3", Complexity: "Depends on subcommand.",
		Summary: "Looks at how values are kept.",
	}
	look := func(name, since, summary string, run func(r *store.Reader, e *store.Entry) resp.Value) *Spec {
		return &Spec{
			Name: name, Arity: 3, Group: "generic", Since: since, Complexity: "O(1)", Summary: summary, Syntax: "key",
			Tips: varying(), Keys: []Keys{{Flags: KeyRO, First: 2, Step: 1}},
			Do: Reads(parseSubKey, atEntry(run)),
		}
	}
	object.Sub = []*Spec{
		look("encoding", "2.2.3", "Names the encoding Redis would choose for the value at a key.", encodingOf),
		look("freq", "4.0.0", "Shows how often a key is used, if that is counted.",
			frequencyOf),
		look("idletime", "2.2.3", "Shows the seconds since the last access to a key on this node.", idleTime),
		look("refcount", "2.2.3", "Shows how many references the value at a key has.",
			func(*store.Reader, *store.Entry) resp.Value { return resp.One }),
		HelpSpec(object, "6.2.0"),
	}
	object.Sub[1].PerNode, object.Sub[2].PerNode = true, true

	memory := &Spec{
		Name: "memory", Arity: -2, Group: "server", Since: "4.0.0", Complexity: "Depends on subcommand.",
		Summary: "Looks at the use of memory.",
	}
	memory.Sub = append([]*Spec{
		HelpSpec(memory, "4.0.0"),
		{
			Name: "usage", Arity: -3, Group: "server", Since: "4.0.0", Complexity: "O(1)", PerNode: true,
			Summary: "Returns how many bytes a key and its value take.", Syntax: "key [SAMPLES count]",
			Keys: []Keys{{Flags: KeyRO, First: 2, Step: 1}},
			Do: Reads(parseMemoryUsage, atEntry(func(_ *store.Reader, e *store.Entry) resp.Value {
				return resp.Int(e.Size())
			})),
		},
	}, ofMemory...)
	return []*Spec{object, memory}
}

// HelpSpec is the HELP subcommand of a container.
func HelpSpec(container *Spec, since string) *Spec {
	return &Spec{
		Name: "help", Arity: 2, Flags: FlagLoading | FlagStale, Group: container.Group, Since: since, Complexity: "O(1)",
		Summary: "Lists the subcommands.",
		Do:      Locally(func(Conn, [][]byte) resp.Value { return Help(container) }),
	}
}

// atEntry runs look on the entry of a key, and answers null if there is none. That is no access to
// the key.
func atEntry(look func(r *store.Reader, e *store.Entry) resp.Value) func(r *store.Reader, key []byte) resp.Value {
	return func(r *store.Reader, key []byte) resp.Value {
		e := r.Peek(key)
		if e == nil {
			return resp.Null
		}
		return look(r, e)
	}
}

// idleTime and frequencyOf are the node's own figures. As in Redis only one of them is shown: that by
// which keys are evicted.
func idleTime(r *store.Reader, e *store.Entry) resp.Value {
	if byFrequency(r) {
		return resp.Err(resp.ErrLFU)
	}
	return resp.Int(max(r.Now()-e.Accessed(), 0) / 1000)
}

func frequencyOf(r *store.Reader, e *store.Entry) resp.Value {
	if !byFrequency(r) {
		return resp.Err(resp.ErrNoLFU)
	}
	return resp.Int(int64(r.Frequency(e)))
}

func byFrequency(r *store.Reader) bool {
	sys := r.System()
	return sys.Settings.ByFrequency()
}

// parseMemoryUsage checks the number of samples. The answer is always exact, so it changes nothing.
func parseMemoryUsage(args [][]byte) ([]byte, error) {
	for i := 3; i < len(args); i += 2 {
		if !is(args[i], "samples") || i+1 == len(args) {
			return nil, resp.ErrSyntax
		}
		n, ok := decimal.Parse(args[i+1])
		if !ok {
			return nil, resp.ErrNotInteger
		}
		if n < 0 {
			return nil, resp.ErrSyntax
		}
	}
	return args[2], nil
}

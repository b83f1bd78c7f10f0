package raftfsm

import (
	"bytes"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
)

// The decoded Args[0] is the canonical command name regardless of the client's spelling; for a
// subcommand it is the container's name.
func TestCommandNameIsCanonical(t *testing.T) {
	if _, err := command.Join([]*command.Spec{SpecSub}); err != nil {
		t.Log(err) // the spec need not be valid for clients
	}
	put := SpecSub.Sub[0]
	if put.FullName() != "config|put" {
		t.Skip("subcommands have no parent here")
	}
	x := newEntryDecoder(func(name string) *command.Spec {
		if name == "config|put" {
			return put
		}
		return Lookup(name)
	})
	data := Entry(1, 1,
		command.Request{Call: command.Call{Spec: SpecSet, Args: byteArgs("SET", "k", "v")}},
		command.Request{Call: command.Call{Spec: put, Args: byteArgs("CONFIG", "put", "v")}})
	_, units, err := x.decode(data)
	if err != nil {
		t.Fatal(err)
	}
	if got := string(units[0].cmd.Args[0]); got != "set" {
		t.Errorf("Args[0] is %q", got)
	}
	if got := string(bytes.Join(units[1].cmd.Args, []byte(" "))); got != "config put v" {
		t.Errorf("Args are %q", got)
	}
}

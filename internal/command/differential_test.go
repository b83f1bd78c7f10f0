package command_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// Random commands produce the same replies and events as on a real Redis server, in RESP2 and
// RESP3.
func TestRandomCommandsMatchRedis(t *testing.T) {
	compareRandomCommands(t, testkit.Oracle{}, startOracle(t))
}

// The same holds for newer servers, with the commands that each of them verifies.
func TestRandomCommandsMatchNewerServers(t *testing.T) {
	for _, o := range testkit.NewerOracles {
		t.Run(o.String(), func(t *testing.T) { compareRandomCommands(t, o, o.Start(t, oracleDirectives...)) })
	}
}

func compareRandomCommands(t *testing.T, o testkit.Oracle, server *testkit.Redis) {
	t.Helper()
	rounds := 40
	if testing.Short() {
		rounds = 4
	}
	if o.Has("8.8") { // trimming with ACKED may stop at the end of a stream node
		testkit.MustDial(t, server.Addr()).MustDo(t, "CONFIG", "SET", "stream-node-max-entries", "0", "stream-node-max-bytes", "0")
	}
	d := dice.New(testkit.Seed(t)).For(o)
	for round := range rounds {
		commands, proto := d.Commands(500), 2+round%2
		if round%4 >= 2 && !o.Has("7.4 valkey-8.0") {
			commands = append(commands, d.StreamCommands(500)...)
		} else if round%4 >= 2 && o.Has("8.8") {
			commands = append(commands, d.ReferenceCommands(1000)...)
		}
		if difference(t, server, commands, proto) == "" {
			continue
		}
		commands = dice.Shrink(commands, func(c [][]string) bool { return difference(t, server, c, proto) != "" })
		t.Fatalf("RESP%d:\n%s%s", proto, dice.Format(commands), difference(t, server, commands, proto))
	}
}

// difference runs commands on an empty store and on an empty Redis server. It returns a description
// of the first mismatch, or "" if there is none.
func difference(t *testing.T, server *testkit.Redis, commands [][]string, proto int) string {
	t.Helper()
	oracle, err := script.DialWatched(server.Addr(), proto)
	if err != nil {
		t.Fatal(err)
	}
	defer oracle.CloseAll()
	mem := newMemory(t, proto)
	for _, args := range commands {
		got, want := ask(t, mem, args...), ask(t, oracle, args...)
		gotEvents, _ := mem.Events()
		events, err := oracle.Events()
		if err != nil {
			t.Fatal(err)
		}
		if !dice.Equivalent(args, got, want) || !slices.Equal(gotEvents, events) {
			return fmt.Sprintf(" got %s %q\nwant %s %q", dice.Normalize(args, got), gotEvents, dice.Normalize(args, want), events)
		}
	}
	return ""
}

// INCRBYFLOAT formats sums exactly as a real Redis server does.
func TestRandomFloatSumsMatchRedis(t *testing.T) {
	client := testkit.MustDial(t, startOracle(t).Addr())
	mem := newMemory(t, 2)
	d := dice.New(testkit.Seed(t))
	number := func() string {
		digits := strconv.FormatUint(d.Uint64()>>d.IntN(64), 10)
		at := d.IntN(len(digits) + 1)
		text := []string{"", "-", "+"}[d.IntN(3)] + digits[:at] + "." + digits[at:]
		switch d.IntN(4) {
		case 0:
			text += string("eE"[d.IntN(2)]) + strconv.Itoa(d.IntN(40)-20)
		case 1:
			text += "e" + strconv.Itoa(d.IntN(9000)-4500)
		}
		return text
	}
	for range 3_000 {
		a, b := number(), number()
		for _, args := range [][]string{{"SET", "f", a}, {"INCRBYFLOAT", "f", b}, {"INCRBYFLOAT", "f", "0.1"}} {
			want, _ := client.Do(args...) // error replies are compared too
			if got := ask(t, mem, args...); got.String() != want.String() {
				t.Fatalf("%q + %q: %q\n got %s\nwant %s", a, b, args, got, want)
			}
		}
	}
}

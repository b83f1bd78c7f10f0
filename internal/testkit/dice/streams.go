package dice

import (
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/testkit"
)

// The generated stream commands do not depend on the clock. Each ID has an explicit time, and an
// idle time is either 0 or longer than any test.

var streamGenerators = []generator{
	xadd, xadd, xadd, xadd, xreadgroup, xreadgroup, xreadgroup,
	func(d Dice) []string { return with([]string{"XTRIM", d.stream()}, d.trimOptions()...) },
	func(d Dice) []string { return with([]string{"XDEL", d.stream()}, d.times(2, d.streamID)...) },
	func(d Dice) []string { return []string{"XLEN", d.stream()} },
	func(d Dice) []string {
		command := []string{"XRANGE", d.stream(), d.idBound("-"), d.idBound("+")}
		if d.IntN(2) == 0 {
			command[0], command[2], command[3] = "XREVRANGE", command[3], command[2]
		}
		return with(command, d.options(1, "COUNT", "COUNT", "COUNT", "FOO")...)
	},
	func(d Dice) []string {
		options := d.pick("", "", "ENTRIESADDED "+d.counter(), "MAXDELETEDID "+d.streamID(), "FOO")
		id := d.streamID()
		if !d.oracle.Has("7.2") { // Redis 7.0 accepts an ID below that of a deleted entry
			id = "3-" + strconv.Itoa(maxSeq)
		}
		return with([]string{"XSETID", d.stream(), id}, strings.Fields(options)...)
	},
	func(d Dice) []string {
		return with(with([]string{"XREAD"}, d.readOptions()...), d.streamsAfter("$")...)
	},
	func(d Dice) []string {
		options := d.pick("MKSTREAM", "MKSTREAM", "", "MKSTREAM ENTRIESREAD "+d.counter(), "FOO")
		return with([]string{"XGROUP", "CREATE", d.stream(), d.group(), d.pick("0", "0", "$", d.streamID())}, strings.Fields(options)...)
	},
	func(d Dice) []string {
		switch subcommand := d.pick("SETID", "SETID", "DESTROY", "CREATECONSUMER", "DELCONSUMER"); subcommand {
		case "SETID":
			options := strings.Fields(d.pick("", "ENTRIESREAD "+d.counter()))
			return with([]string{"XGROUP", subcommand, d.stream(), d.group(), d.pick("0", "$", "-", d.streamID())}, options...)
		case "DESTROY":
			return []string{"XGROUP", subcommand, d.stream(), d.group()}
		default:
			return []string{"XGROUP", subcommand, d.stream(), d.group(), d.consumer()}
		}
	},
	func(d Dice) []string { return with([]string{"XACK", d.stream(), d.group()}, d.times(4, d.streamID)...) },
	func(d Dice) []string {
		command := []string{"XPENDING", d.stream(), d.group()}
		if d.IntN(3) == 0 {
			return command
		}
		command = with(command, strings.Fields(d.pick("", "", "IDLE "+d.idleTime()))...)
		return with(with(command, d.idBound("-"), d.idBound("+"), d.index()), strings.Fields(d.pick("", d.consumer()))...)
	},
	func(d Dice) []string {
		command := with([]string{"XCLAIM", d.stream(), d.group(), d.consumer(), d.idleTime()}, d.times(6, d.streamID)...)
		for range d.IntN(3) {
			option := d.pick("FORCE", "FORCE", "JUSTID", "TIME 1000", "IDLE "+longIdle, "RETRYCOUNT "+d.counter(), "LASTID "+d.streamID(), "FOO")
			command = with(command, strings.Fields(option)...)
		}
		return command
	},
	func(d Dice) []string {
		command := []string{"XAUTOCLAIM", d.stream(), d.group(), d.consumer(), d.idleTime(), d.idBound("-")}
		return with(command, strings.Fields(d.pick("", "JUSTID", "COUNT "+d.counter(), "count "+d.counter()+" justid"))...)
	},
	xinfo, xinfo,
}

// referenceGenerators covers the commands and options of Redis 8 that take consumer groups into
// account, along with enough others to fill and inspect the streams.
var referenceGenerators = []generator{
	xadd, xadd, xadd, xadd, xadd, xadd,
	func(d Dice) []string {
		return []string{"XGROUP", "CREATE", d.stream(), d.group(), d.pick("0", "$"), "MKSTREAM"}
	},
	func(d Dice) []string {
		return []string{"XREADGROUP", "GROUP", d.group(), d.consumer(), "COUNT", d.pick("2", "9"), "STREAMS", d.stream(), ">"}
	},
	func(d Dice) []string { return []string{"XGROUP", "SETID", d.stream(), d.group(), "$"} },
	func(d Dice) []string { return with([]string{"XACK", d.stream(), d.group()}, d.times(6, d.streamID)...) },
	func(d Dice) []string {
		return with(with([]string{"XDELEX", d.stream()}, d.references()...), d.idList()...)
	},
	func(d Dice) []string {
		return with(with([]string{"XACKDEL", d.stream(), d.group()}, d.idList()...), d.references()...)
	},
	func(d Dice) []string {
		command := with([]string{"XNACK", d.stream(), d.group(), d.pick("SILENT", "silent", "FAIL", "FATAL")}, d.idList()...)
		return with(command, strings.Fields(d.pick("", "", "FORCE", "FORCE", "force RETRYCOUNT "+d.counter(), "FOO"))...)
	},
	func(d Dice) []string {
		return with(with([]string{"XTRIM", d.stream()}, d.trimOptions()...), d.references()...)
	},
	func(d Dice) []string {
		return with(with([]string{"XADD", d.stream()}, d.references()...), "MAXLEN", d.pick("5", "12"), "3-*", "f", "v")
	},
	func(d Dice) []string {
		return []string{"XAUTOCLAIM", d.stream(), d.group(), d.consumer(), d.idleTime(), "-", "COUNT", "2", "JUSTID"}
	},
	func(d Dice) []string { return []string{"XPENDING", d.stream(), d.group()} },
	func(d Dice) []string {
		return []string{"XPENDING", d.stream(), d.group(), "IDLE", d.idleTime(), "-", "+", "99"}
	},
	func(d Dice) []string { return []string{"XRANGE", d.stream(), "-", "+"} },
}

func (d Dice) references() []string {
	return strings.Fields(d.randomCase(d.pick("", "KEEPREF", "DELREF", "DELREF", "ACKED", "ACKED", "ACKED", "ACKED", "ACKED DELREF")))
}

// idList returns an IDS option, whose count is occasionally wrong.
func (d Dice) idList() []string {
	ids := d.times(4, d.streamID)
	count := strconv.Itoa(len(ids))
	if d.IntN(20) == 0 {
		count = d.counter()
	}
	return with([]string{"IDS", count}, ids...)
}

func xinfo(d Dice) []string {
	command := []string{"XINFO", "STREAM", d.stream()}
	if !d.oracle.Has("7.2") { // Redis 7.0 lacks active times and miscounts the lag after trimming
		return command
	}
	switch d.IntN(4) {
	case 0:
		return []string{"XINFO", "GROUPS", d.stream()}
	case 1:
		return []string{"XINFO", "CONSUMERS", d.stream(), d.group()}
	}
	return with(command, strings.Fields(d.pick("", "FULL", "FULL COUNT "+d.index(), "FOO"))...)
}

// StreamCommands is like Commands, but returns only stream commands, which therefore reach longer
// streams and more consumer groups.
func (d Dice) StreamCommands(n int) [][]string {
	d.groups = [][]generator{streamGenerators}
	if d.oracle.Has("8.8") {
		d.groups = append(d.groups, referenceGenerators)
	}
	return d.Commands(n)
}

// ReferenceCommands is like StreamCommands, but for comparing the commands of Redis 8 with that
// version, which has changed the replies of some older ones.
func (d Dice) ReferenceCommands(n int) [][]string {
	d.groups = [][]generator{referenceGenerators}
	return d.Commands(n)
}

// prerequisites returns the commands that must precede a command for the oracle to behave like
// Holdfast. Unlike later versions, Redis 7.0 creates a consumer only when it gets an entry.
func (d Dice) prerequisites(command []string) (before [][]string) {
	if d.oracle.Has("7.2") {
		return nil
	}
	switch args := unwrapScript(command); args[0] {
	case "XCLAIM", "XAUTOCLAIM":
		before = append(before, []string{"XGROUP", "CREATECONSUMER", args[1], args[2], args[3]})
	case "XREADGROUP":
		streams := args[slices.Index(args, "STREAMS")+1:]
		for _, key := range streams[:len(streams)/2] {
			before = append(before, []string{"XGROUP", "CREATECONSUMER", key, args[2], args[3]})
		}
	}
	return before
}

func xadd(d Dice) []string {
	command := []string{"XADD", d.stream()}
	if d.IntN(10) == 0 {
		command = with(command, d.randomCase("NOMKSTREAM"))
	}
	if d.IntN(8) == 0 {
		command = with(command, d.trimOptions()...)
	}
	command = with(command, d.pick("1-*", "2-*", "3-*", "3-*", "3-*", d.streamID()))
	for range 1 + d.IntN(3) {
		command = with(command, d.element(), d.pick(d.element(), d.value()))
	}
	return command
}

func xreadgroup(d Dice) []string {
	command := with([]string{"XREADGROUP", "GROUP", d.group(), d.consumer()}, d.readOptions()...)
	if d.IntN(8) == 0 {
		command = with(command, "NOACK")
	}
	return with(command, d.streamsAfter(">")...)
}

// stream returns a key for a stream. One key is the most likely, so that commands interact.
func (d Dice) stream() string { return d.pick("t1", "t1", d.keyOf("t")) }

func (d Dice) group() string { return d.pick("g", "g", "g", "G2", "") }

func (d Dice) consumer() string { return d.pick("alice", "alice", "bob", "al") }

// counter returns a small or invalid number. Redis lets large counters overflow.
func (d Dice) counter() string { return d.pick("0", "1", "2", "3", "9", "50", "-1", "-2", "x") }

// maxSeq exceeds the sequence number of any random ID.
const maxSeq = 20

// streamID returns a random ID, which is occasionally invalid.
func (d Dice) streamID() string {
	if d.IntN(40) == 0 {
		return d.pick("0", "0-0", "x", "1-", "-1", "1-2-3", "+", "-", "03-01", "+2", "2-x")
	}
	return d.pick("1", "2", "3", "3", "3", "3") + d.pick("", "-"+strconv.Itoa(d.IntN(4)), "-"+strconv.Itoa(d.IntN(maxSeq)))
}

// idBound returns one end of a range of IDs. unbounded is "-" or "+".
func (d Dice) idBound(unbounded string) string {
	return d.pick(unbounded, unbounded, d.streamID(), "("+d.streamID())
}

// longIdle is an idle time in milliseconds that XCLAIM gives to entries. It exceeds the minimum
// that idleTime returns, which in turn exceeds the duration of a test.
const longIdle = "200000000"

func (d Dice) idleTime() string { return d.pick("0", "0", "0", "-1", "100000000") }

// trimOptions returns options for exact trimming. The result of approximate trimming is
// unspecified, so "~" appears only with a threshold that removes nothing.
func (d Dice) trimOptions() []string {
	return strings.Fields(d.pick("MAXLEN "+d.index(), "maxlen = "+d.index(), "MINID "+d.streamID(), "minid = "+d.streamID(),
		"MAXLEN ~ 1000 LIMIT "+d.index(), "MAXLEN 9 LIMIT 1", "MAXLEN 9 MINID 1", "LIMIT "+d.index()))
}

func (d Dice) readOptions() []string {
	return strings.Fields(d.pick("", "COUNT 1", "COUNT 2", "count "+d.index(), d.pick("BLOCK 1", "BLOCK -1", "BLOCK x", "FOO", "")))
}

// streamsAfter returns the STREAMS part of a read. special is the ID for reading new entries.
func (d Dice) streamsAfter(special string) []string {
	args := with([]string{"STREAMS"}, d.times(1+d.IntN(2), d.stream)...)
	for range len(args) - 1 {
		args = append(args, d.pick(special, special, special, "0", d.streamID()))
	}
	return args
}

// variableFields lists the fields of XINFO that depend on the clock or on how Redis stores entries.
var variableFields = strings.Fields("radix-tree-keys radix-tree-nodes idle inactive seen-time active-time")

// maskStreamInfo masks the times and the unspecified values in a reply of XINFO or XPENDING.
func maskStreamInfo(r testkit.Reply) testkit.Reply {
	r.Elems = slices.Clone(r.Elems)
	n, masked := len(r.Elems), testkit.Reply{Type: '+', Text: []byte("masked")}
	for i, e := range r.Elems {
		isTime := i == n-2 && n > 2 && e.Type == ':' && r.Elems[n-1].Type == ':' // of a pending entry
		if e.Type == ':' && string(e.Text) != "-1" && i > 0 && (isTime || slices.Contains(variableFields, string(r.Elems[i-1].Text))) {
			r.Elems[i] = masked
		} else {
			r.Elems[i] = maskStreamInfo(e)
		}
	}
	return r
}

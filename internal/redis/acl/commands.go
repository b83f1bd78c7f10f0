package acl

import (
	_ "embed" // for the list of commands
	"slices"
	"strings"
)

// Command identifies a command or a subcommand that some release of Redis has. 0 is none: only users
// that may run all commands may run a command without a number.
type Command uint16

// Lookup returns the command with this name, "get" or "client|list", in lower case.
func Lookup(name string) Command { return catalogue.byName[name] }

// Name is the name as Lookup takes it.
func (c Command) Name() string { return catalogue.list[c].name }

// Categories are the names of the command's categories, in the order of ACL CAT.
func (c Command) Categories() []string {
	var names []string
	for i, name := range categoryNames {
		if catalogue.list[c].categories&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// In reports whether the command is of a category, whose name may be in any case.
func (c Command) In(category string) bool {
	i := categoryIndex(category)
	return i >= 0 && catalogue.list[c].categories&(1<<i) != 0
}

// Categories are the names of the categories that ACL CAT lists.
func Categories() []string { return slices.Clone(categoryNames[:listed]) }

// listed is how many categories Redis 7.2 has.
const listed = 21

// categoryNames are the categories of Redis 7.2 in the order of ACL CAT, and those that came with
// Redis 8.
var categoryNames = [...]string{
	"keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo",
	"stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting",
	"search", "json", "timeseries", "bloom", "cuckoo", "cms", "topk", "tdigest", "array",
}

// noAuth marks the commands that everybody may run, in the list of commands.
const noAuth = "noauth"

// commandList has a line for each command of Redis 6 to 8, of Valkey 7 to 9, of their Sentinels and
// of Holdfast: its name and its categories.
//
//go:embed commands.txt
var commandList string

// maxCommands is how many commands a commandSet has room for.
const maxCommands = 1024

// commandSet is a set of commands. The one with the number 0, which no rule names, stands for
// commands that are not in the list: +@all includes them.
type commandSet [maxCommands / 64]uint64

func (s *commandSet) has(c Command) bool {
	return int(c) < maxCommands && s[c/64]&(1<<(c%64)) != 0
}

func (s *commandSet) add(c Command) { s[c/64] |= 1 << (c % 64) }

// full reports whether s has every command, those that are not in the list included.
func (s *commandSet) full() bool {
	for _, word := range s {
		if ^word != 0 {
			return false
		}
	}
	return true
}

// set adds the commands of other, or removes them.
func (s *commandSet) set(other *commandSet, on bool) {
	for i := range s {
		if on {
			s[i] |= other[i]
		} else {
			s[i] &^= other[i]
		}
	}
}

func (s *commandSet) fill() {
	for i := range s {
		s[i] = ^uint64(0)
	}
}

// known is what the list says about a command.
type known struct {
	name       string
	categories uint32     // bits, by place in categoryNames
	parent     Command    // of a subcommand
	container  bool       // it has subcommands
	reach      commandSet // what a rule about it changes: itself and its subcommands
}

type commands struct {
	list       []known // by number; the first one is none
	byName     map[string]Command
	categories [len(categoryNames)]commandSet // what a rule about the category changes
	open       commandSet                     // commands that everybody may run
}

var catalogue = readCommands(commandList)

func readCommands(text string) *commands {
	c := &commands{list: []known{{}}, byName: map[string]Command{}}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		number := Command(len(c.list))
		c.byName[words[0]] = number
		k := known{name: words[0]}
		for _, word := range words[1:] {
			if word == noAuth {
				c.open.add(number)
				continue
			}
			k.categories |= 1 << categoryIndex(word)
		}
		c.list = append(c.list, k)
	}
	c.connect()
	return c
}

// connect finds the subcommands of each command, and the commands of each category. A category with
// a container has all of its subcommands, as in Redis.
func (c *commands) connect() {
	for i := 1; i < len(c.list); i++ {
		k := &c.list[i]
		k.reach.add(Command(i))
		if container, _, ok := strings.Cut(k.name, "|"); ok {
			k.parent = c.byName[container]
			c.list[k.parent].container = true
			c.list[k.parent].reach.add(Command(i))
		}
	}
	for i := range c.list {
		for j := range c.categories {
			if c.list[i].categories&(1<<j) != 0 {
				c.categories[j].set(&c.list[i].reach, true)
			}
		}
	}
}

// categoryIndex is the place of a category in categoryNames, or -1.
func categoryIndex(name string) int {
	for i, known := range categoryNames {
		if strings.EqualFold(name, known) {
			return i
		}
	}
	return -1
}

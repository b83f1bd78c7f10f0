package acl

import (
	_ "embed" // for the list of commands
	"slices"
	"strings"
)

// Command identifies a command or subcommand of any Redis release. The value 0 is an unknown
// command, which only users with access to all commands may run.
type Command uint16

// Lookup returns the command with the given lowercase name, such as "get" or "client|list".
func Lookup(name string) Command { return catalog.byName[name] }

// Name returns the command's name in the form that Lookup accepts.
func (c Command) Name() string { return catalog.list[c].name }

// Categories returns the command's categories in ACL CAT order.
func (c Command) Categories() []string {
	var names []string
	for i, name := range categoryNames {
		if catalog.list[c].categories&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// In reports whether the command belongs to the given category. Category names are
// case-insensitive.
func (c Command) In(category string) bool {
	i := categoryIndex(category)
	return i >= 0 && catalog.list[c].categories&(1<<i) != 0
}

// Categories returns the categories that ACL CAT lists.
func Categories() []string { return slices.Clone(categoryNames[:numListed]) }

// numListed is the number of Redis 7.2 categories. ACL CAT lists only those.
const numListed = 21

// categoryNames lists the Redis 7.2 categories in ACL CAT order, followed by those added in Redis
// 8.
var categoryNames = [...]string{
	"keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo",
	"stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting",
	"search", "json", "timeseries", "bloom", "cuckoo", "cms", "topk", "tdigest", "array",
}

// noAuth is the tag in commands.txt for commands that every user may run.
const noAuth = "noauth"

// commandList lists the commands of Redis 6 to 8, Valkey 7 to 9, their Sentinels and Holdfast. Each
// line holds a command's name and categories.
//
//go:embed commands.txt
var commandList string

const maxCommands = 1024

// commandSet is a bit set of commands. Bit 0, which no rule can name, stands for all unknown
// commands and is set by +@all.
type commandSet [maxCommands / 64]uint64

func (s *commandSet) has(c Command) bool {
	return int(c) < maxCommands && s[c/64]&(1<<(c%64)) != 0
}

func (s *commandSet) add(c Command) { s[c/64] |= 1 << (c % 64) }

// full reports whether s contains all commands, including unknown ones.
func (s *commandSet) full() bool {
	for _, word := range s {
		if ^word != 0 {
			return false
		}
	}
	return true
}

// set adds the commands in other to s if on is true, and removes them otherwise.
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

type commandInfo struct {
	name       string
	categories uint32     // bit set, indexed like categoryNames
	parent     Command    // container command, if this is a subcommand
	container  bool       // has subcommands
	affected   commandSet // what a rule for this command covers: itself and its subcommands
}

type commands struct {
	list       []commandInfo // indexed by Command; entry 0 is unused
	byName     map[string]Command
	categories [len(categoryNames)]commandSet // commands in each category
	open       commandSet                     // commands that every user may run
}

var catalog = readCommands(commandList)

func readCommands(text string) *commands {
	c := &commands{list: []commandInfo{{}}, byName: map[string]Command{}}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		number := Command(len(c.list))
		c.byName[fields[0]] = number
		k := commandInfo{name: fields[0]}
		for _, word := range fields[1:] {
			if word == noAuth {
				c.open.add(number)
				continue
			}
			k.categories |= 1 << categoryIndex(word)
		}
		c.list = append(c.list, k)
	}
	c.link()
	return c
}

// link computes each command's subcommands and each category's commands. As in Redis, a category
// that includes a container command also includes all of its subcommands.
func (c *commands) link() {
	for i := 1; i < len(c.list); i++ {
		k := &c.list[i]
		k.affected.add(Command(i))
		if container, _, ok := strings.Cut(k.name, "|"); ok {
			k.parent = c.byName[container]
			c.list[k.parent].container = true
			c.list[k.parent].affected.add(Command(i))
		}
	}
	for i := range c.list {
		for j := range c.categories {
			if c.list[i].categories&(1<<j) != 0 {
				c.categories[j].set(&c.list[i].affected, true)
			}
		}
	}
}

func categoryIndex(name string) int {
	return slices.IndexFunc(categoryNames[:], func(known string) bool { return strings.EqualFold(name, known) })
}

package store

import (
	"cmp"
	"encoding/binary"
	"maps"

	"github.com/zeebo/xxh3"

	"github.com/holdfast/holdfast/internal/redis/acl"
)

// System is the replicated state beside the keys. Its maps are replaced, never changed in place,
// so a copy of the struct stays as it is. Do not write to the maps of a copy.
type System struct {
	ClusterID string            // chosen at formation
	HashSeed  [2]uint64         // of the keyed hash; set once, while there are no keys
	Stamp     int64             // largest applied stamp, ms
	Ops       uint64            // operation counter: the last version used
	Settings  Settings          // replicated settings
	Members   map[string]Member // by node id
	// Level is the apply level of the cluster. 0 counts as 1: it was never raised.
	Level int
	// Health is the state of the nodes as Sentinel clients see it, by node id. It is empty
	// until a master has recorded it.
	Health map[string]Health
	// Shared are the shared records. They are nil until the first master has added its users.
	Shared *SharedRecords
	// Users follow from the shared records, and are nil with them.
	Users *acl.Users
	// Scripts are the scripts and functions.
	Scripts *Scripts
	// Import is the Redis whose data the cluster takes over or has taken over; nil for none.
	Import *Import
	// Fence keeps clients from writing; nil if there never was one.
	Fence *Fence
}

// Health is the state of a node as a master has recorded it.
type Health struct {
	Down bool // it does not answer
	// Deposed: it was the master when it was found to be Down, and has been Down since.
	Deposed bool
	Process uint64 // a random number of the node's process; 0 if the node was never heard of
}

// Settings are the settings that change what apply does; equal on all nodes.
type Settings struct {
	Databases     int
	MaxEntryBytes int64 // the largest value
	MaxBulkBytes  int64 // proto-max-bulk-len, at most MaxEntryBytes
	// NotifyEvents is notify-keyspace-events: the letters of the events that subscribers get.
	NotifyEvents string
	// MaxMemory is what keys and values may take, bytes; 0 for any number. Policy is what happens
	// beyond it: a word of maxmemory-policy, or "" for noeviction.
	MaxMemory int64
	Policy    string
	// ScriptTimeLimitMilli is script-time-limit in nominal milliseconds, and ScriptMemoryBytes is
	// script-memory-limit. Zero stands for the default: use ScriptMilli and ScriptMemory.
	ScriptTimeLimitMilli int64
	ScriptMemoryBytes    int64
}

// Defaults of the script limits.
const (
	defaultScriptMilli  = 1000
	defaultScriptMemory = 64 << 20
)

// ScriptMilli returns the time limit of a script in nominal milliseconds.
func (s Settings) ScriptMilli() int64 { return cmp.Or(s.ScriptTimeLimitMilli, defaultScriptMilli) }

// ScriptMemory returns the memory limit of a script in bytes.
func (s Settings) ScriptMemory() int64 { return cmp.Or(s.ScriptMemoryBytes, defaultScriptMemory) }

// Member is what clients can learn about a node.
type Member struct {
	ID           string
	RunID        string // 40 hex digits, made at the first start
	DataHost     string
	DataPort     int
	SentinelHost string
	SentinelPort int
	Version      string
	Level        int // the highest apply level it supports
}

// ValueSeed is the seed of the collections in a store with this state.
func (s *System) ValueSeed() uint64 { return newSeeds(s.HashSeed).value }

// forChange returns a copy of s whose maps may be written to. They are never nil.
func (s System) forChange() System {
	members := make(map[string]Member, len(s.Members)+1)
	maps.Copy(members, s.Members)
	health := make(map[string]Health, len(s.Health)+1)
	maps.Copy(health, s.Health)
	s.Members, s.Health = members, health
	return s
}

// digest is a hash of all fields.
func (s *System) digest(seed uint64) uint64 {
	b := appendString(nil, s.ClusterID)
	for _, n := range []uint64{
		s.HashSeed[0], s.HashSeed[1], uint64(s.Stamp), s.Ops, uint64(s.Settings.Databases),
		uint64(s.Settings.MaxEntryBytes), uint64(s.Settings.MaxBulkBytes),
		uint64(s.Settings.MaxMemory), uint64(s.Level),
		uint64(s.Settings.ScriptTimeLimitMilli), uint64(s.Settings.ScriptMemoryBytes),
	} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	b = appendString(appendString(b, s.Settings.NotifyEvents), s.Settings.Policy)
	sum := xxh3.HashSeed(b, seed)
	for id, m := range s.Members {
		b = appendString(b[:0], id)
		for _, text := range []string{m.ID, m.RunID, m.DataHost, m.SentinelHost, m.Version} {
			b = appendString(b, text)
		}
		for _, n := range []int{m.DataPort, m.SentinelPort, m.Level} {
			b = binary.LittleEndian.AppendUint64(b, uint64(n))
		}
		sum += mix(xxh3.HashSeed(b, seed)) // a sum, because maps have no order
	}
	for id, h := range s.Health {
		b = appendString(append(b[:0], "health"...), id)
		b = append(b, flag(h.Down), flag(h.Deposed))
		b = binary.LittleEndian.AppendUint64(b, h.Process)
		sum += mix(xxh3.HashSeed(b, seed))
	}
	if s.Shared != nil {
		sum += mixAll(seed, s.Shared.digest, uint64(len(s.Shared.byID)))
	}
	if s.Scripts != nil {
		sum += s.Scripts.digest(seed)
	}
	if s.Import != nil {
		sum += mix(xxh3.HashStringSeed(s.Import.Encode(), seed))
	}
	if s.Fence != nil {
		sum += mix(xxh3.HashStringSeed("fence"+s.Fence.Encode(), seed))
	}
	return sum
}

func flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func appendString(b []byte, s string) []byte {
	return append(binary.LittleEndian.AppendUint64(b, uint64(len(s))), s...)
}

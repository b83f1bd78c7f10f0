package store

// Class is the class of a keyspace event, as notify-keyspace-events names them.
type Class uint16

// Event is one keyspace event, or a message that was published at its place among the events.
type Event struct {
	Class  Class
	Name   string // of a message, its text
	DB     int
	Key    string // of a message, its channel
	Number uint64 // of a message; 0 for events
}

// The classes of this release.
const (
	ClassGeneric   Class = 1 << iota // g
	ClassString                      // $
	ClassExpired                     // x
	ClassList                        // l
	ClassSet                         // s
	ClassHash                        // h
	ClassSortedSet                   // z
	ClassNew                         // n; like the next one recorded only while the setting asks for it
	ClassMissed                      // m
	// ClassFlushed says that any key of the database may have changed. It names no key, and
	// clients cannot subscribe to it.
	ClassFlushed
	// Messages to the subscribers of a channel, and of a shard channel.
	ClassMessage
	ClassShardMessage
	ClassEvicted // e
)

// ExpiredKey is a key that must be removed, or some of its fields, because they have expired.
type ExpiredKey struct {
	DB       int
	Key      string
	Deadline int64 // the first that has passed, ms of cluster time
}

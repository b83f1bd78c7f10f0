package store

// Class is a keyspace event class, as configured by notify-keyspace-events.
type Class uint16

// Event is a keyspace event, or a pub/sub message that is delivered in order with the events.
type Event struct {
	Class    Class
	ByPolicy bool   // a session policy or a revocation removed the key
	Name     string // for a message, the payload
	DB       int
	Key      string // for a message, the channel
	Number   uint64 // the message number, or the number of fields for EventFieldsExpired; otherwise 0
}

// EventFieldsExpired is the name of the event for hash fields that have expired.
const EventFieldsExpired = "hexpired"

// EventSlotsReleased is the name of the ClassFlushed event for slots that are no longer served.
const EventSlotsReleased = "released"

// Event classes, with their notify-keyspace-events letters.
const (
	ClassGeneric   Class = 1 << iota // g
	ClassString                      // $
	ClassExpired                     // x
	ClassList                        // l
	ClassSet                         // s
	ClassHash                        // h
	ClassSortedSet                   // z
	ClassNew                         // n; recorded only if notify-keyspace-events enables it
	ClassKeyMiss                     // m; recorded only if notify-keyspace-events enables it
	// ClassFlushed signals that any key in the database may have changed. It carries no key, and
	// clients cannot subscribe to it.
	ClassFlushed
	// Pub/sub messages for regular and shard channels.
	ClassMessage
	ClassShardMessage
	ClassEvicted // e
	ClassStream  // t
	// ClassGroup signals a change to a consumer group, such as XACK, for which Redis has no
	// notification. Clients cannot subscribe to it, and it unblocks no one.
	ClassGroup
)

// ExpiredKey identifies a key that is awaiting cleanup because it has expired or contains expired
// fields.
type ExpiredKey struct {
	DB         int
	Key        string
	ExpireTime int64 // earliest expire time of the key or its fields, in ms of cluster time
}

// ExpiredPerRead is the maximum number of expired keys that one read proposes for removal. The read
// needs only the tick's timestamp, and the limit lets many reads share one tick.
const ExpiredPerRead = 16

package resp

import "strings"

// Errors of the stream commands. The texts match Redis exactly.
const (
	ErrStreamID         = Error("ERR Invalid stream ID specified as stream command argument")
	ErrIntervalStart    = Error("ERR invalid start ID for the interval")
	ErrIntervalEnd      = Error("ERR invalid end ID for the interval")
	ErrZeroID           = Error("ERR The ID specified in XADD must be greater than 0-0")
	ErrOldID            = Error("ERR The ID specified in XADD is equal or smaller than the target stream top item")
	ErrNoMoreIDs        = Error("ERR The stream has exhausted the last possible ID, unable to add more items")
	ErrTrimTwice        = Error("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
	ErrTrimMaxLen       = Error("ERR The MAXLEN argument must be >= 0.")
	ErrTrimLimit        = Error("ERR The LIMIT argument must be >= 0.")
	ErrLimitWithoutTrim = Error("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
	ErrNoTrim           = Error("ERR syntax error, XTRIM must be called with a trimming strategy")
	ErrExactLimit       = Error("ERR syntax error, LIMIT cannot be used without the special ~ option")
	ErrEntriesAdded     = Error("ERR entries_added must be positive")
	ErrBelowGivenMax    = Error("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
	ErrBelowMaxDeleted  = Error("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
	ErrBelowTop         = Error("ERR The ID specified in XSETID is smaller than the target stream top item")
	ErrBelowLength      = Error("ERR The entries_added specified in XSETID is smaller than the target stream length")
	ErrMissingGroup     = Error("ERR Missing GROUP option for XREADGROUP")
	ErrLastIDInGroup    = Error("ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.")
	ErrNewIDOutside     = Error("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
	ErrTimeoutRange     = Error("ERR timeout is out of range")
	ErrEntriesRead      = Error("ERR value for ENTRIESREAD must be positive or -1")
	ErrNoStream         = Error("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.")
	ErrBusyGroup        = Error("BUSYGROUP Consumer Group name already exists")
	ErrClaimCount       = Error("ERR COUNT must be > 0")

	ErrIDCount             = Error("ERR Number of IDs must be a positive integer")
	ErrIDCountMismatch     = Error("ERR The `numids` parameter must match the number of arguments")
	ErrNackMode            = Error("ERR mode must be SILENT, FAIL, or FATAL")
	ErrNackIDCount         = Error("ERR numids must be a positive integer")
	ErrNackIDCountMismatch = Error("ERR number of IDs doesn't match numids")
	ErrRetryCount          = Error("ERR Invalid RETRYCOUNT value, must be >= 0")
	ErrNoIDs               = Error("ERR syntax error, expected IDS keyword")
)

// ErrStreamName is returned for a name longer than collection.MaxStreamName, a limit that Redis
// does not have.
const ErrStreamName = Error("ERR the name of a consumer group or consumer must not exceed 512 bytes")

// GroupOption returns the error for an option of XREADGROUP that was passed to XREAD.
func GroupOption(option string) Error {
	return Error("ERR The " + option + " option is only supported by XREADGROUP. You called XREAD instead.")
}

// UnbalancedStreams returns the error for an odd number of arguments after STREAMS. special is the
// ID with which the named command reads new entries.
func UnbalancedStreams(name, special string) Error {
	return Error("ERR Unbalanced '" + name + "' list of streams: for each stream key an ID or '" + special + "' must be specified.")
}

// InvalidArgument returns the error for a malformed argument of XCLAIM or XAUTOCLAIM.
func InvalidArgument(argument, name string) Error {
	return Error("ERR Invalid " + argument + " argument for " + strings.ToUpper(name))
}

// UnknownStreamOption returns the error for an unknown option of XCLAIM or XNACK.
func UnknownStreamOption(name string, arg []byte) Error {
	return Error("ERR Unrecognized " + name + " option " + quoted(RedactOption(arg)))
}

// NoKeyOrGroup returns the error for a consumer group that does not exist, where the key may not
// exist either. Both names are redacted.
func NoKeyOrGroup(key, group []byte) Error {
	return Error("NOGROUP No such key " + quoted(Redact(key)) + " or consumer group " + quoted(Redact(group)))
}

// NoGroupToRead is like NoKeyOrGroup, but for XREADGROUP.
func NoGroupToRead(key, group []byte) Error {
	return NoKeyOrGroup(key, group) + " in XREADGROUP with GROUP option"
}

// NoGroup returns the error for a stream that lacks a consumer group. Both names are redacted.
func NoGroup(key, group []byte) Error {
	return Error("NOGROUP No such consumer group " + quoted(Redact(group)) + " for key name " + quoted(Redact(key)))
}

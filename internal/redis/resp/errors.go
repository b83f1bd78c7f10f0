package resp

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/decimal"
)

// Error is an error reply. Its first word is the error code that client libraries match on. All
// error texts are defined in this package.
type Error string

// Error returns the text without the leading dash.
func (e Error) Error() string { return string(e) }

// Code returns the error code of the Error in err's tree, or "" if there is none.
func Code(err error) string {
	reply, _ := errors.AsType[Error](err)
	code, _, _ := strings.Cut(string(reply), " ")
	return code
}

// IsPermanent reports whether err is an error reply that neither a retry nor a failover would
// change. It is false for a connection error.
func IsPermanent(err error) bool {
	return !slices.Contains([]string{"", "TRYAGAIN", "READONLY", "LOADING", "MASTERDOWN", "CLUSTERDOWN", "INDOUBT"}, Code(err))
}

// Err converts err to an error reply. It replaces line breaks with spaces and, unless err has type
// Error, prefixes the text with ERR.
func Err(err error) Value {
	text := err.Error()
	if _, ok := err.(Error); !ok { //nolint:errorlint // only an unwrapped Error starts with its own code
		text = "ERR " + text
	}
	if strings.ContainsAny(text, "\r\n") {
		text = strings.NewReplacer("\r", " ", "\n", " ").Replace(text)
	}
	return Value{kind: KindError, str: []byte(text)}
}

// Counted marks an error that a script propagates from one of its commands, so that the error
// statistics do not count it twice. The mark is not encoded.
func (v Value) Counted() Value {
	v.counted = true
	return v
}

// IsCounted reports whether v was marked by Counted.
func (v Value) IsCounted() bool { return v.counted }

// ErrOr returns the reply for err, or v if err is nil.
func ErrOr(err error, v Value) Value {
	if err != nil {
		return Err(err)
	}
	return v
}

// Command errors. The texts match Redis exactly.
const (
	ErrSyntax            = Error("ERR syntax error")
	ErrNotInteger        = Error("ERR value is not an integer or out of range")
	ErrNotFloat          = Error("ERR value is not a valid float")
	ErrOverflow          = Error("ERR increment or decrement would overflow")
	ErrNaN               = Error("ERR increment would produce NaN or Infinity")
	ErrWrongType         = Error("WRONGTYPE Operation against a key holding the wrong kind of value")
	ErrNoSuchKey         = Error("ERR no such key")
	ErrOffset            = Error("ERR offset is out of range")
	ErrTooBig            = Error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
	ErrDBIndex           = Error("ERR DB index is out of range")
	ErrSameObject        = Error("ERR source and destination objects are the same")
	ErrCursor            = Error("ERR invalid cursor")
	ErrReadOnly          = Error("READONLY You can't write against a read only replica.")
	ErrLoading           = Error("LOADING Redis is loading the dataset in memory")
	ErrNoAuth            = Error("NOAUTH Authentication required.")
	ErrExecAbort         = Error("EXECABORT Transaction discarded because of previous errors.")
	ErrShardInExec       = Error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client")
	ErrNestedMulti       = Error("ERR MULTI calls can not be nested")
	ErrExecNoMulti       = Error("ERR EXEC without MULTI")
	ErrDiscardNoTx       = Error("ERR DISCARD without MULTI")
	ErrWatchInMulti      = Error("ERR WATCH inside MULTI is not allowed")
	ErrNoProto           = Error("NOPROTO unsupported protocol version")
	ErrDecrOverflow      = Error("ERR decrement would overflow")
	ErrFirstDB           = Error("ERR invalid first DB index")
	ErrSecondDB          = Error("ERR invalid second DB index")
	ErrIntRange          = Error("ERR value is out of range, value must between -2147483648 and 2147483647")
	ErrCountRange        = Error("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
	ErrOutOfRange        = Error("ERR value is out of range")
	ErrHashInteger       = Error("ERR hash value is not an integer")
	ErrHashFloat         = Error("ERR hash value is not a float")
	ErrInfinite          = Error("ERR value is NaN or Infinity")
	ErrFieldsKeyword     = Error("ERR Mandatory argument FIELDS is missing or not at the right position")
	ErrFieldsTwice       = Error("ERR FIELDS keyword specified multiple times")
	ErrFieldsCount       = Error("ERR Number of fields must be a positive integer")
	ErrFieldsMatch       = Error("ERR The `numfields` parameter must match the number of arguments")
	ErrNumFields         = Error("ERR Parameter `numFields` should be greater than 0")
	ErrFieldsNumber      = Error("ERR invalid number of fields")
	ErrNegativeExpire    = Error("ERR invalid expire time, must be >= 0")
	ErrNoExpireTime      = Error("ERR missing expire time")
	ErrConditions        = Error("ERR Multiple condition flags specified")
	ErrFieldExists       = Error("ERR Only one of FXX or FNX arguments can be specified")
	ErrSetExpireConflict = Error("ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified")
	ErrGetExpireConflict = Error("ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified")
	ErrArguments         = Error("ERR wrong number of arguments")
	ErrBusyKey           = Error("BUSYKEY Target key name already exists.")
	ErrPayload           = Error("ERR DUMP payload version or checksum are wrong")
	ErrPayloadData       = Error("ERR Bad data format")
	ErrTTL               = Error("ERR Invalid TTL value, must be >= 0")
	ErrIdleTime          = Error("ERR Invalid IDLETIME value, must be >= 0")
	ErrFrequency         = Error("ERR Invalid FREQ value, must be >= 0 and <= 255")
	ErrNXConflict        = Error("ERR NX and XX, GT or LT options at the same time are not compatible")
	ErrGTConflict        = Error("ERR GT and LT options at the same time are not compatible")
	ErrOOM               = Error("OOM command not allowed when used memory > 'maxmemory'.")
	ErrLFU               = Error("ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.")
	ErrNoLFU             = Error("ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.")
	ErrZAddExists        = Error("ERR XX and NX options at the same time are not compatible")
	ErrZAddOrder         = Error("ERR GT, LT, and/or NX options at the same time are not compatible")
	ErrZAddPairs         = Error("ERR INCR option supports a single increment-element pair")
	ErrScoreNaN          = Error("ERR resulting score is not a number (NaN)")
	ErrScoreRange        = Error("ERR min or max is not a float")
	ErrUnit              = Error("ERR unsupported unit provided. please use M, KM, FT, MI")
	ErrRadius            = Error("ERR need numeric radius")
	ErrRadiusSign        = Error("ERR radius cannot be negative")
	ErrWidth             = Error("ERR need numeric width")
	ErrHeight            = Error("ERR need numeric height")
	ErrBoxSign           = Error("ERR height or width cannot be negative")
	ErrGeoCount          = Error("ERR COUNT must be > 0")
	ErrAnyCount          = Error("ERR the ANY argument requires COUNT argument")
	ErrGeoMember         = Error("ERR could not decode requested zset member")
	ErrGeoRadius         = Error("ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
	ErrGeoSearch         = Error("ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
	ErrWeight            = Error("ERR weight value is not a float")
	ErrLimit             = Error("ERR LIMIT can't be negative")
	ErrLexRange          = Error("ERR min or max not valid string range item")
	ErrRankLimit         = Error("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	ErrLexWithScores     = Error("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
	ErrNoKeys            = Error("ERR The command has no key arguments")
	ErrGetKeysName       = Error("ERR Invalid command specified")
	ErrGetKeysArity      = Error("ERR Invalid number of arguments specified for command")
	ErrGetKeysArgs       = Error("ERR Invalid arguments specified for command")
	ErrNumKeys           = Error("ERR numkeys should be greater than 0")
	ErrCount             = Error("ERR count should be greater than 0")
	ErrIndex             = Error("ERR index out of range")
	ErrRank              = Error("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list")
	ErrNegativeCount     = Error("ERR COUNT can't be negative")
	ErrNegativeMaxLen    = Error("ERR MAXLEN can't be negative")
	ErrBitOffset         = Error("ERR bit offset is not an integer or out of range")
	ErrBitValue          = Error("ERR bit is not an integer or out of range")
	ErrBitArgument       = Error("ERR The bit argument must be 1 or 0.")
	ErrBitNot            = Error("ERR BITOP NOT must be called with a single source key.")
	ErrBitfieldType      = Error("ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
	ErrBitfieldOverflow  = Error("ERR Invalid OVERFLOW type specified")
	ErrBitfieldReadOnly  = Error("ERR BITFIELD_RO only supports the GET subcommand")
	ErrLCSType           = Error("ERR The specified keys must contain string values")
	ErrLCSReply          = Error("ERR If you want both the length and indexes, please just use IDX.")
	ErrTooManyKeys       = Error("ERR Number of keys can't be greater than number of args")
	ErrNotHLL            = Error("WRONGTYPE Key is not a valid HyperLogLog string value.")
	ErrCorruptHLL        = Error("INVALIDOBJ Corrupted HLL object detected")
	ErrWeights           = Error("ERR One or more scores can't be converted into double")
)

// ParseInt parses an integer argument. Like Redis, it accepts only the canonical decimal form. For
// anything else it returns ErrNotInteger.
func ParseInt(arg []byte) (int64, error) {
	n, ok := decimal.Parse(arg)
	if !ok {
		return 0, ErrNotInteger
	}
	return n, nil
}

// maxEchoLen is the maximum number of bytes of client input quoted in an error.
const maxEchoLen = 128

// Arity returns the error for a wrong number of arguments. name is the canonical command name, such
// as "client|list".
func Arity(name string) Error {
	return Error("ERR wrong number of arguments for '" + name + "' command")
}

// UnknownCommand returns the error for an unknown command, whose name is args[0]. Long arguments
// are redacted because applications log these errors.
func UnknownCommand(args [][]byte) Error {
	var b strings.Builder
	for _, arg := range args[1:] {
		if b.Len() >= maxEchoLen {
			break
		}
		b.WriteString("'" + truncate(Redact(arg), maxEchoLen-b.Len()) + "' ")
	}
	return Error("ERR unknown command " + quoted(args[0]) + ", with args beginning with: " + b.String())
}

const (
	redactMinLen    = 8  // names up to this length are too short to contain a token
	redactSearchLen = 32 // number of leading bytes searched for a separator
	redactKeepLen   = 4  // number of bytes retained if there is no separator
)

// Redact shortens a key, channel, user name or argument so that it is safe to log or show to other
// clients. Keys often end in a session token, so "session:4f1c…" becomes "session:*". The result
// may alias name.
func Redact(name []byte) []byte {
	if len(name) <= redactMinLen {
		return name
	}
	end := bytes.IndexByte(name[:min(len(name), redactSearchLen)], ':') + 1
	return append(slices.Clip(name[:cmp.Or(end, redactKeepLen)]), '*')
}

// RedactOption redacts arg unless it looks like the name of an option, subcommand or directive:
// short words of letters in one case, joined by hyphens or underscores. Checking only the alphabet
// is not enough, because some random tokens have no digits. The result may alias arg.
func RedactOption(arg []byte) []byte {
	if len(arg) <= maxEchoLen && optionName.Match(arg) {
		return arg
	}
	return Redact(arg)
}

var optionName = regexp.MustCompile(`^(?:[a-z]{1,15}(?:[-_][a-z]{1,15})*|[A-Z]{1,15}(?:[-_][A-Z]{1,15})*)$`)

// UnknownSubcommand returns the error for an unknown subcommand. container is the lowercase name of
// the parent command.
func UnknownSubcommand(container string, sub []byte) Error {
	return Error("ERR unknown subcommand " + quoted(RedactOption(sub)) + ". Try " + strings.ToUpper(container) + " HELP.")
}

// InvalidExpireTime returns the error for an invalid expire time in the named command.
func InvalidExpireTime(name string) Error {
	return Error("ERR invalid expire time in '" + name + "' command")
}

// NoInputKey returns the error for a key count below 1 in the named command.
func NoInputKey(name string) Error {
	return Error("ERR at least 1 input key is needed for '" + name + "' command")
}

// BitOpTooFewKeys returns the error for a BITOP operation that needs at least two source keys.
func BitOpTooFewKeys(operation string) Error {
	return Error("ERR BITOP " + operation + " must be called with at least two source keys.")
}

// InvalidCoordinates returns the error for a position that cannot be encoded as a geohash.
func InvalidCoordinates(lon, lat float64) Error {
	return Error(fmt.Sprintf("ERR invalid longitude,latitude pair %f,%f", lon, lat))
}

// NoCenter returns the error for a geo search without a center. name is the command name as the
// client sent it.
func NoCenter(name []byte) Error {
	return Error("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + string(name))
}

// NoArea returns the error for a geo search without a radius or box. name is the command name as
// the client sent it.
func NoArea(name []byte) Error {
	return Error("ERR exactly one of BYRADIUS and BYBOX can be specified for " + string(name))
}

// UnsupportedOption returns the error for an unknown option to a command in the EXPIRE family.
func UnsupportedOption(option []byte) Error {
	return Error("ERR Unsupported option " + truncate(RedactOption(option), maxEchoLen))
}

// UnknownArgument returns the error for an unknown option to a hash field expiration command.
func UnknownArgument(option []byte) Error {
	return Error("ERR unknown argument: " + truncate(RedactOption(option), maxEchoLen))
}

// QuotedTemplate is an error text in which each % stands for a quoted client argument.
type QuotedTemplate string

// With returns the error with each % replaced by the next argument, truncated and quoted.
func (q QuotedTemplate) With(args ...[]byte) Error {
	parts := strings.Split(string(q), "%")
	for i, w := range args {
		parts[i] += quoted(w)
	}
	return Error(strings.Join(parts, ""))
}

func quoted(b []byte) string { return "'" + truncate(b, maxEchoLen) + "'" }

// truncate returns at most limit bytes of b, stopping at the first NUL byte.
func truncate(b []byte, limit int) string {
	b = b[:min(len(b), limit)]
	if end := bytes.IndexByte(b, 0); end >= 0 {
		b = b[:end]
	}
	return string(b)
}

// Errors specific to Holdfast.
const (
	// ErrInDoubt means that leadership was lost while the command was being replicated. Only
	// administrative commands receive it. For the others, the connection closes without a reply.
	ErrInDoubt = Error("INDOUBT leadership was lost during replication; the command may or may not have been executed")
	// ErrCommitTimeout means that a command was not committed in time, although the node is still
	// the leader.
	ErrCommitTimeout = Error("INDOUBT timed out waiting for a quorum to commit the command; it may or may not have been executed")
	// ErrInternal is the reply to a command that panicked. The command's changes have been rolled
	// back.
	ErrInternal = Error("ERR internal error")
	// ErrSkipped is the reply to a request that crashed the server and that an operator then
	// skipped with RAFT SKIP.
	ErrSkipped = Error("ERR this request was skipped by an operator because it previously crashed the server")
	// ErrEntryTooBig is returned when a command's log entry would exceed max-entry-bytes.
	ErrEntryTooBig = Error("ERR command exceeds max-entry-bytes")
	// ErrDisk is returned for a write when disk space is low on this node or on too many of its
	// peers. It uses the same code as Redis's disk errors.
	ErrDisk = Error("MISCONF Not enough disk space for the Raft log. Commands that may modify the data set are disabled until space is freed. Check the node logs for details.")
	// ErrMemoryLimit is returned for a command that adds data when this node or too many of its
	// peers are close to the process memory limit. It uses the same code as ErrOOM.
	ErrMemoryLimit = Error("OOM command not allowed when used memory > 'memory-limit'.")
	// ErrRequestMemory is returned for a command, script or transaction that may need more memory
	// than is free.
	ErrRequestMemory = Error("OOM request needs more memory than 'memory-limit' leaves free, and had no effect")
	// ErrPattern is returned when matching a pattern would block other clients for too long.
	ErrPattern = Error("ERR pattern is too expensive to match against names of this length")
	// ErrWork is returned for a command, script or transaction that would block other clients for
	// too long.
	ErrWork = Error("ERR request exceeds the work limit (work-limit) and had no effect")
	// ErrTooManyBlocked is returned for a blocking command when too many clients are already
	// blocked.
	ErrTooManyBlocked = Error("ERR too many blocked clients")
	// ErrLCSLong is returned when the strings are so long that LCS would need too much memory.
	ErrLCSLong = Error("ERR strings are too long for LCS")
	// ErrRequestTooBig is returned when a command is too large to forward to the master.
	ErrRequestTooBig = Error("ERR command is too large to forward; send it directly to the master")
	// ErrReplyTooBig is returned when the reply to a forwarded read is too large to send back to
	// the client's node.
	ErrReplyTooBig = Error("ERR reply is too large to forward; send the command directly to the master")
	// ErrReadLocally tells a forwarding node that the reply to a read is large. That node then
	// serves the read from its own state, so clients never see this error.
	ErrReadLocally = Error("ERR reply is large; execute the read on the forwarding node")
	// ErrDeferred is returned for pipelined commands when the replies to earlier scripts use too
	// much memory. The client's node resubmits the commands once it has started sending those
	// replies.
	ErrDeferred = Error("ERR replies to earlier commands in the pipeline use too much memory")
	// ErrAbandoned is returned for an expensive read whose client closed its side of the connection
	// while the read was queued.
	ErrAbandoned = Error("ERR read canceled because the server is busy and the client has closed its side of the connection")
	// ErrNoMaster is returned for a command that this node can neither serve nor forward. LOADING
	// is the code that the most libraries treat as temporary, whereas MASTERDOWN stops a Celery
	// worker.
	ErrNoMaster = Error("LOADING This node cannot reach a master. The command was not executed and is safe to retry.")
	// ErrMasterDown is returned only with "replica-serve-stale-data no".
	ErrMasterDown = Error("MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.")
)

// IsTooLarge reports whether err means that a request had no effect because it exceeded the work,
// memory or size limit. Such a request may succeed if it is split.
func IsTooLarge(err error) bool {
	return errors.Is(err, ErrWork) || errors.Is(err, ErrRequestMemory) || errors.Is(err, ErrEntryTooBig)
}

// Errors of the compare-and-set commands, taken from Redis 8.
const (
	ErrDigestLength  = Error("ERR must be exactly 16 hexadecimal characters")
	ErrCondition     = Error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
	ErrConditionType = Error("ERR Key should be of string type if conditions are specified")
	ErrNumKeysValue  = Error("ERR invalid numkeys value")
	ErrPairCount     = Error("ERR wrong number of key-value pairs")
)

// ParseTimeout parses a timeout in milliseconds. Zero means no timeout.
func ParseTimeout(arg []byte) (time.Duration, error) {
	ms, err := ParseInt(arg)
	switch {
	case err != nil || ms > int64(1<<62/time.Millisecond):
		return 0, ErrTimeout
	case ms < 0:
		return 0, ErrTimeoutSign
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// Resubmits reports whether e tells the client's node to execute the request again instead of
// replying with e.
func (e Error) Resubmits() bool {
	return e == ErrDeferred || e == ErrReadLocally || e == ErrScriptThrottled
}

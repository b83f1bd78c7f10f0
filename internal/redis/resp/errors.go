package resp

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/decimal"
)

// Error is an error that clients see. Its first word is the code that client libraries compare.
// All texts are in this package.
type Error string

// Error returns the text without the leading dash.
func (e Error) Error() string { return string(e) }

// Err returns err as a reply. An error that is not of type Error gets the code ERR. Line breaks
// become spaces.
func Err(err error) Value {
	text := err.Error()
	if _, ok := err.(Error); !ok { //nolint:errorlint // only an Error itself carries its own code
		text = "ERR " + text
	}
	if strings.ContainsAny(text, "\r\n") {
		text = strings.NewReplacer("\r", " ", "\n", " ").Replace(text)
	}
	return Value{kind: KindError, str: []byte(text)}
}

// Errors of Redis, word for word.
const (
	ErrSyntax       = Error("ERR syntax error")
	ErrNotInteger   = Error("ERR value is not an integer or out of range")
	ErrNotFloat     = Error("ERR value is not a valid float")
	ErrOverflow     = Error("ERR increment or decrement would overflow")
	ErrNaN          = Error("ERR increment would produce NaN or Infinity")
	ErrWrongType    = Error("WRONGTYPE Operation against a key holding the wrong kind of value")
	ErrNoSuchKey    = Error("ERR no such key")
	ErrOffset       = Error("ERR offset is out of range")
	ErrTooBig       = Error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
	ErrDBIndex      = Error("ERR DB index is out of range")
	ErrSameObject   = Error("ERR source and destination objects are the same")
	ErrCursor       = Error("ERR invalid cursor")
	ErrReadOnly     = Error("READONLY You can't write against a read only replica.")
	ErrLoading      = Error("LOADING Redis is loading the dataset in memory")
	ErrNoAuth       = Error("NOAUTH Authentication required.")
	ErrExecAbort    = Error("EXECABORT Transaction discarded because of previous errors.")
	ErrShardInExec  = Error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client")
	ErrNestedMulti  = Error("ERR MULTI calls can not be nested")
	ErrExecNoMulti  = Error("ERR EXEC without MULTI")
	ErrDiscardNoTx  = Error("ERR DISCARD without MULTI")
	ErrWatchInMulti = Error("ERR WATCH inside MULTI is not allowed")
	ErrNoProto      = Error("NOPROTO unsupported protocol version")
	ErrDecrOverflow = Error("ERR decrement would overflow")
	ErrFirstDB      = Error("ERR invalid first DB index")
	ErrSecondDB     = Error("ERR invalid second DB index")
	ErrIntRange     = Error("ERR value is out of range, value must between -2147483648 and 2147483647")
	ErrCountRange   = Error("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
	ErrOutOfRange   = Error("ERR value is out of range")
	ErrHashInteger  = Error("ERR hash value is not an integer")
	ErrHashFloat    = Error("ERR hash value is not a float")
	ErrInfinite     = Error("ERR value is NaN or Infinity")
	ErrFieldsWord   = Error("ERR Mandatory argument FIELDS is missing or not at the right position")
	ErrFieldsTwice  = Error("ERR FIELDS keyword specified multiple times")
	ErrFieldsCount  = Error("ERR Number of fields must be a positive integer")
	ErrFieldsMatch  = Error("ERR The `numfields` parameter must match the number of arguments")
	ErrNumFields    = Error("ERR Parameter `numFields` should be greater than 0")
	ErrFieldsNumber = Error("ERR invalid number of fields")
	ErrPastExpire   = Error("ERR invalid expire time, must be >= 0")
	ErrNoExpireTime = Error("ERR missing expire time")
	ErrConditions   = Error("ERR Multiple condition flags specified")
	ErrFieldExists  = Error("ERR Only one of FXX or FNX arguments can be specified")
	ErrSetLives     = Error("ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified")
	ErrGetLives     = Error("ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified")
	ErrArguments    = Error("ERR wrong number of arguments")
	ErrBusyKey      = Error("BUSYKEY Target key name already exists.")
	ErrPayload      = Error("ERR DUMP payload version or checksum are wrong")
	ErrPayloadData  = Error("ERR Bad data format")
	ErrTTL          = Error("ERR Invalid TTL value, must be >= 0")
	ErrIdleTime     = Error("ERR Invalid IDLETIME value, must be >= 0")
	ErrFrequency    = Error("ERR Invalid FREQ value, must be >= 0 and <= 255")
	ErrNXConflict   = Error("ERR NX and XX, GT or LT options at the same time are not compatible")
	ErrGTConflict   = Error("ERR GT and LT options at the same time are not compatible")
	ErrOOM          = Error("OOM command not allowed when used memory > 'maxmemory'.")
	ErrLFU          = Error("ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.")
	ErrNoLFU        = Error("ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.")
	ErrZAddExists   = Error("ERR XX and NX options at the same time are not compatible")
	ErrZAddOrder    = Error("ERR GT, LT, and/or NX options at the same time are not compatible")
	ErrZAddPairs    = Error("ERR INCR option supports a single increment-element pair")
	ErrScoreNaN     = Error("ERR resulting score is not a number (NaN)")
	ErrScoreRange   = Error("ERR min or max is not a float")
	ErrUnit         = Error("ERR unsupported unit provided. please use M, KM, FT, MI")
	ErrRadius       = Error("ERR need numeric radius")
	ErrRadiusSign   = Error("ERR radius cannot be negative")
	ErrWidth        = Error("ERR need numeric width")
	ErrHeight       = Error("ERR need numeric height")
	ErrBoxSign      = Error("ERR height or width cannot be negative")
	ErrGeoCount     = Error("ERR COUNT must be > 0")
	ErrAnyCount     = Error("ERR the ANY argument requires COUNT argument")
	ErrGeoMember    = Error("ERR could not decode requested zset member")
	ErrGeoRadius    = Error("ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
	ErrGeoSearch    = Error("ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
	ErrWeight       = Error("ERR weight value is not a float")
	ErrLimit        = Error("ERR LIMIT can't be negative")
	ErrNameRange    = Error("ERR min or max not valid string range item")
	ErrRankLimit    = Error("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	ErrNamesScores  = Error("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
	ErrNoKeys       = Error("ERR The command has no key arguments")
	ErrGetKeysName  = Error("ERR Invalid command specified")
	ErrGetKeysArity = Error("ERR Invalid number of arguments specified for command")
	ErrGetKeysArgs  = Error("ERR Invalid arguments specified for command")
	ErrNumKeys      = Error("ERR numkeys should be greater than 0")
	ErrCount        = Error("ERR count should be greater than 0")
	ErrIndex        = Error("ERR index out of range")
	ErrRank         = Error("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list")
	ErrMinusCount   = Error("ERR COUNT can't be negative")
	ErrMinusMaxLen  = Error("ERR MAXLEN can't be negative")
	ErrBitOffset    = Error("ERR bit offset is not an integer or out of range")
	ErrBitValue     = Error("ERR bit is not an integer or out of range")
	ErrBitWanted    = Error("ERR The bit argument must be 1 or 0.")
	ErrBitNot       = Error("ERR BITOP NOT must be called with a single source key.")
	ErrFieldType    = Error("ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
	ErrFieldFlow    = Error("ERR Invalid OVERFLOW type specified")
	ErrFieldWrite   = Error("ERR BITFIELD_RO only supports the GET subcommand")
	ErrLCSType      = Error("ERR The specified keys must contain string values")
	ErrLCSReply     = Error("ERR If you want both the length and indexes, please just use IDX.")
)

// ParseInt reads a number of a client as Redis does, in its one shortest form. The error is
// ErrNotInteger.
func ParseInt(arg []byte) (int64, error) {
	n, ok := decimal.Parse(arg)
	if !ok {
		return 0, ErrNotInteger
	}
	return n, nil
}

// shownLen is how many bytes of a name or an argument an error repeats.
const shownLen = 128

// Arity refuses the number of arguments. name is the canonical name ("client|list").
func Arity(name string) Error {
	return Error("ERR wrong number of arguments for '" + name + "' command")
}

// UnknownCommand refuses a command that does not exist. args begin with its name. Applications log
// such errors, so that of long arguments only the beginnings are shown.
func UnknownCommand(args [][]byte) Error {
	var b strings.Builder
	for _, arg := range args[1:] {
		if b.Len() >= shownLen {
			break
		}
		b.WriteString("'" + shown(Beginning(arg), shownLen-b.Len()) + "' ")
	}
	return Error("ERR unknown command " + quoted(args[0]) + ", with args beginning with: " + b.String())
}

const (
	beginsWhole  = 8  // bytes of a name that is too short for a token
	beginsPrefix = 32 // bytes of a name in which a separator is searched
	beginsWith   = 4  // bytes of a name without one
)

// Beginning is the part of a key, a channel, a user name or an argument that may be shown to others
// than the client: session tokens are in the tails of keys. "session:4f1c…" becomes "session:*". The
// result may alias name.
func Beginning(name []byte) []byte {
	if len(name) <= beginsWhole {
		return name
	}
	end := bytes.IndexByte(name[:min(len(name), beginsPrefix)], ':') + 1
	if end == 0 {
		end = beginsWith
	}
	return append(slices.Clip(name[:end]), '*')
}

// OptionName is a word in the place of an option or a subcommand as errors repeat it: whole if it can
// be the name of one, otherwise its beginning. The result may alias word.
func OptionName(word []byte) []byte {
	for _, b := range word {
		if letter := b|0x20 >= 'a' && b|0x20 <= 'z'; !letter && b != '-' && b != '_' {
			return Beginning(word)
		}
	}
	return word
}

// UnknownSubcommand refuses a subcommand that the container command does not have. container is in
// lower case.
func UnknownSubcommand(container string, sub []byte) Error {
	return Error("ERR unknown subcommand " + quoted(OptionName(sub)) + ". Try " + strings.ToUpper(container) + " HELP.")
}

// ExpireTime refuses the expire time of the named command.
func ExpireTime(name string) Error {
	return Error("ERR invalid expire time in '" + name + "' command")
}

// NoInputKey refuses a call of the named command with a number of keys below 1.
func NoInputKey(name string) Error {
	return Error("ERR at least 1 input key is needed for '" + name + "' command")
}

// BitKeys refuses a call of BITOP with the named operation and one key.
func BitKeys(operation string) Error {
	return Error("ERR BITOP " + operation + " must be called with at least two source keys.")
}

// BadPoint refuses a position that cannot be encoded.
func BadPoint(lon, lat float64) Error {
	return Error(fmt.Sprintf("ERR invalid longitude,latitude pair %f,%f", lon, lat))
}

// NoCenter refuses a search without a centre. name is the command as the client wrote it.
func NoCenter(name []byte) Error {
	return Error("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + string(name))
}

// NoArea refuses a search without a form and a size: see NoCenter.
func NoArea(name []byte) Error {
	return Error("ERR exactly one of BYRADIUS and BYBOX can be specified for " + string(name))
}

// UnsupportedOption refuses an option of the EXPIRE family.
func UnsupportedOption(option []byte) Error {
	return Error("ERR Unsupported option " + shown(OptionName(option), shownLen))
}

// UnknownArgument refuses an option of the commands about fields with deadlines.
func UnknownArgument(option []byte) Error {
	return Error("ERR unknown argument: " + shown(OptionName(option), shownLen))
}

// Quoting is an error that repeats words of the client, in quotes. They take the places of its %.
type Quoting string

// Of is the error with the beginnings of the words.
func (q Quoting) Of(words ...[]byte) Error {
	parts := strings.Split(string(q), "%")
	for i, w := range words {
		parts[i] += quoted(w)
	}
	return Error(strings.Join(parts, ""))
}

// quoted returns the beginning of b in quotes.
func quoted(b []byte) string { return "'" + shown(b, shownLen) + "'" }

// shown returns the beginning of b, at most limit bytes, up to the first zero byte.
func shown(b []byte, limit int) string {
	b = b[:min(len(b), limit)]
	if end := bytes.IndexByte(b, 0); end >= 0 {
		b = b[:end]
	}
	return string(b)
}

// Errors of our own.
const (
	// ErrInDoubt says that leadership was lost while the command was being replicated. No client
	// library retries this code, which could execute the command twice.
	ErrInDoubt = Error("INDOUBT leadership was lost on the way; the command may or may not have been executed")
	// ErrLate says that a command was not committed in time. Leadership was not lost.
	ErrLate = Error("INDOUBT no majority has confirmed the command in time; it may or may not have been executed")
	// ErrInternal answers a command that panicked. All its changes were undone.
	ErrInternal = Error("ERR internal error")
	// ErrSkipped is the result of a request that an operator has skipped with RAFT SKIP.
	ErrSkipped = Error("ERR the request crashed the server and was skipped")
	// ErrEntryTooBig refuses a command whose log entry would exceed max-entry-bytes.
	ErrEntryTooBig = Error("ERR command exceeds max-entry-bytes")
	// ErrDisk refuses a write because this node, or too many of the others, have little disk
	// space. It has the code of Redis's disk errors.
	ErrDisk = Error("MISCONF Too little disk space is left for the log. Commands that may modify the data set are refused until there is more. See the log of the nodes.")
	// ErrMemoryLimit refuses data because the process of this node, or those of too many others, come
	// near their limits of memory. It has the code of ErrOOM.
	ErrMemoryLimit = Error("OOM command not allowed when used memory > 'memory-limit'.")
	// ErrConfigPatterns refuses a CONFIG GET whose patterns would take too long to match.
	ErrConfigPatterns = Error("ERR CONFIG GET accepts at most 1024 patterns totaling 16 KiB")
	// ErrPattern refuses a pattern whose matching would block other clients.
	ErrPattern = Error("ERR the pattern takes too long to match names of this length")
	// ErrWork refuses a command that would block other clients, alone or together with the
	// earlier ones in its transaction.
	ErrWork = Error("ERR this is too much work for one command or transaction")
	// ErrWaiters refuses to have a client wait.
	ErrWaiters = Error("ERR too many clients are waiting for elements")
	// ErrLCSLong refuses two strings for which LCS would need much memory.
	ErrLCSLong = Error("ERR these strings are too long for LCS")
	// ErrRequestTooBig refuses a command that is too long to be forwarded to the master.
	ErrRequestTooBig = Error("ERR the command is too long to be passed on; ask the master itself")
	// ErrReplyTooBig refuses a read whose reply is too long to be forwarded from the master to the
	// client's node.
	ErrReplyTooBig = Error("ERR the reply is too long to be passed on; ask the master itself")
	// ErrPutOff refuses commands of a pipeline because the replies to the scripts before them take much
	// memory. The client's node submits them again when these replies are on their way.
	ErrPutOff = Error("ERR the replies to the commands before this one take too much memory")
	// ErrMasterDown refuses a read because this node cannot reach a majority, so the value might be
	// old. A Redis replica that has lost its master refuses reads with the same code.
	ErrMasterDown = Error("MASTERDOWN No majority of the nodes has confirmed this read. It was not answered and can be repeated.")
)

package resp

import "strings"

// Script and function errors taken from Redis.
const (
	ErrNoScript          = Error("NOSCRIPT No matching script. Please use EVAL.")
	ErrNotBusy           = Error("NOTBUSY No scripts in execution right now.")
	ErrKeysNegative      = Error("ERR Number of keys can't be negative")
	ErrScriptUnknown     = Error("ERR Unknown Redis command called from script")
	ErrScriptArity       = Error("ERR Wrong number of args calling Redis command from script")
	ErrScriptCommand     = Error("ERR This Redis command is not allowed from script")
	ErrScriptWrites      = Error("ERR Write commands are not allowed from read-only scripts.")
	ErrScriptReplica     = Error("READONLY Can not run script with write flag on readonly replica")
	ErrScriptWriteFlag   = Error("ERR Can not execute a script with write flag using *_ro command.")
	ErrScriptOOM         = Error("OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'")
	ErrScriptNoCluster   = Error("ERR Can not run script on cluster, 'no-cluster' flag is set.")
	ErrScriptNonLocalKey = Error("ERR Script attempted to access a non local key in a cluster node")
	ErrScriptSlots       = Error("ERR Script attempted to access keys that do not hash to the same slot")
	ErrScriptDepth       = Error("ERR reached lua stack limit")
	ErrScriptFlush       = Error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	ErrFunctionFlush     = Error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	ErrShebang           = Error("ERR Invalid script shebang")
	ErrShebangQuotes     = Error("ERR Invalid engine in script shebang")
	ErrLibraryMissing    = Error("ERR Missing library metadata")
	ErrLibraryLine       = Error("ERR Invalid library metadata")
	ErrLibraryTwice      = Error("ERR Invalid metadata value, name argument was given multiple times")
	ErrLibraryNoName     = Error("ERR Library name was not given")
	ErrLibraryName       = Error("ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")
	ErrNoFunctions       = Error("ERR No functions registered")
	ErrFunctionKeys      = Error("ERR Bad number of keys provided")
	ErrNoFunction        = Error("ERR Function not found")
	ErrNoLibrary         = Error("ERR Library not found")
	ErrRestorePolicy     = Error("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
	ErrLibraryPayload    = Error("ERR given type is not a function")
	ErrLibraryPattern    = Error("ERR library name argument was not given")
)

// ScriptDenialPrefix starts the error for a call that the user of a script may not make.
const ScriptDenialPrefix = "ERR ACL failure in script: "

// DeniedInScript converts a NOPERM error to the error that a script receives. It returns other
// errors unchanged.
func DeniedInScript(err error) error {
	if why, ok := strings.CutPrefix(err.Error(), "NOPERM "); ok {
		return Error(ScriptDenialPrefix + why)
	}
	return err
}

// Templates for errors about shebang lines, libraries and functions. Each includes a client
// argument.
const (
	ScriptEngine          = Template("ERR Unexpected engine in script shebang: %")
	ScriptFlag            = Template("ERR Unexpected flag in script shebang: %")
	ScriptOption          = Template("ERR Unknown lua shebang option: %")
	LibraryOption         = Template("ERR Invalid metadata value given: %")
	LibraryEngine         = Template("ERR Engine '%' not found")
	LibraryExists         = Template("ERR Library '%' already exists")
	LibraryExistsUnquoted = Template("ERR Library % already exists")
	FunctionExists        = Template("ERR Function % already exists")
	FunctionOption        = Template("ERR Unknown option given: %")
	FunctionListArgument  = Template("ERR Unknown argument %")
)

// Template is an error text in which % stands for a client argument.
type Template string

// With returns the error with % replaced by arg, redacted and truncated.
func (n Template) With(arg string) Error {
	return Error(strings.Replace(string(n), "%", truncate(RedactOption([]byte(arg)), maxEchoLen), 1))
}

// Script errors specific to Holdfast.
const (
	// ErrScriptMemory is the reply to a script that was aborted because it used too much memory.
	ErrScriptMemory = Error("ERR Script exceeded script-memory-limit and was rolled back")
	// ErrScriptPerNode is returned for a command that Redis allows in scripts, but whose reply is
	// not the same on all nodes. A script that fails with this error is rolled back.
	ErrScriptPerNode = ErrScriptCommand + ": its reply differs between nodes"
	// ErrScriptTooLong is returned for source code that exceeds the size limit.
	ErrScriptTooLong = Error("ERR script or library is longer than 1 MiB")
	// ErrLibraryLimit is returned for a library that exceeds a limit while it is being loaded.
	ErrLibraryLimit = Error("ERR Error registering functions: the top-level code of the library uses too much time or memory")
	// ErrScriptThrottled is returned for a batch that contains a recently aborted script. The
	// client's node retries the batch, so a client sees this error only if its connection is
	// closing.
	ErrScriptThrottled = Error("TRYAGAIN Not executed: a recently aborted script is being throttled")
	// ErrScriptDebug is the reply to SCRIPT DEBUG.
	ErrScriptDebug = Error("ERR SCRIPT DEBUG is not supported because scripts run on every node. Use redis-server to debug scripts.")
	// ErrFunctionsFull is returned when loading a library would exceed the storage limit for
	// functions.
	ErrFunctionsFull = Error("ERR Function storage limit reached. Remove unused libraries with FUNCTION DELETE.")
)

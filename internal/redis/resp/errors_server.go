package resp

import "strings"

// Connection and server command errors. The texts match Redis exactly.
const (
	ErrClientName     = Error("ERR Client names cannot contain spaces, newlines or special characters.")
	ErrNoPassword     = Error("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
	ErrWrongPass      = Error("WRONGPASS invalid username-password pair or user is disabled.")
	ErrHelloNoAuth    = Error("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time")
	ErrProtoNumber    = Error("ERR Protocol version is not an integer or out of range")
	ErrNotInMulti     = Error("ERR Command not allowed inside a transaction")
	ErrNoSuchClient   = Error("ERR No such client")
	ErrClientID       = Error("ERR Invalid client ID")
	ErrKillID         = Error("ERR client-id should be greater than 0")
	ErrMaxAge         = Error("ERR maxage is not an integer or out of range")
	ErrUnblockReason  = Error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
	ErrUnblocked      = Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
	ErrCaching        = Error("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	ErrNoCluster      = Error("ERR This instance has cluster support disabled")
	ErrTimeout        = Error("ERR timeout is not an integer or out of range")
	ErrTimeoutFloat   = Error("ERR timeout is not a float or out of range")
	ErrTimeoutSign    = Error("ERR timeout is negative")
	ErrNotZeroOrOne   = Error("ERR value is out of range, value must between 0 and 1")
	ErrNotPositive    = Error("ERR value is out of range, must be positive")
	ErrWaitReplica    = Error("ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is configured to be writable (which is not the default) writes to replicas are just local and are not propagated.")
	ErrWaitAOFReplica = Error("ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local and are not propagated.")
	ErrNoDebug        = Error("ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from a local connection, otherwise you need to set this option in the configuration file, and then restart the server.")
	ErrSaving         = Error("ERR Background save already in progress")
	ErrShutdown       = Error("ERR Errors trying to SHUTDOWN. Check logs.")
	ErrNoShutdown     = Error("ERR No shutdown in progress.")
	ErrMasterPort     = Error("ERR Invalid master port")
	ErrMaxClients     = Error("ERR max number of clients reached")
	ErrSlowLogCount   = Error("ERR count should be greater than or equal to -1")
	ErrMonitorInExec  = Error("ERR MONITOR isn't allowed for DENY BLOCKING client")
	ErrPauseMode      = Error("ERR CLIENT PAUSE mode must be WRITE or ALL")
	ErrDefaultUser    = Error("ERR The 'default' user cannot be removed")
	ErrPasswordBits   = Error("ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
	ErrNoACLFile      = Error("ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.")
	ErrLoginLoading   = Error("LOADING authentication failed, but this node is still catching up and may not have the latest passwords")
)

// Server errors specific to Holdfast.
const (
	// ErrClientAttrTooLong is returned when a client name, library name or library version is too
	// long.
	ErrClientAttrTooLong = Error("ERR client name or library attribute exceeds 1024 bytes")
	// ErrReplyMemory rejects a server or connection command whose reply may be too large to buffer.
	ErrReplyMemory = Error("ERR reply would use too much of memory-limit; send fewer arguments or commands at once")
	// ErrTooManyWatched is returned when a WATCH would exceed the memory limit for watched keys.
	ErrTooManyWatched = Error("ERR too many watched keys")
	// ErrFixedUsers is the reply to ACL SETUSER and ACL DELUSER on the Sentinel port.
	ErrFixedUsers = Error("ERR Sentinel port users are defined in the configuration; change sentinel-acl-user or sentinel-requirepass instead")
	// ErrSaveFailed is the reply to a failed SAVE. The cause is logged.
	ErrSaveFailed = Error("ERR snapshot failed; check the node's log for details")
	// ErrNoMasterLink is sent to a Redis replica that should retry its sync later.
	ErrNoMasterLink = Error("NOMASTERLINK Can't SYNC while not connected with my master")
	// ErrProtected is the only reply that a remote client receives in protected mode.
	ErrProtected = Error("DENIED Holdfast is running in protected mode because no password is set, so only local connections are " +
		"accepted. Set requirepass, or set protected-mode to no if the network is trusted.")
)

// Connection and server command errors that quote a client argument.
const (
	HelloOption        = QuotedTemplate("ERR Syntax error in HELLO option %")
	UnrecognizedOption = QuotedTemplate("ERR Unrecognized option %")
	ClientType         = QuotedTemplate("ERR Unknown client type %")
	NoSuchUser         = QuotedTemplate("ERR No such user %")
	UnknownCategory    = QuotedTemplate("ERR Unknown category %")
	UserNotFound       = QuotedTemplate("ERR User % not found")
	CommandNotFound    = QuotedTemplate("ERR Command % not found")
	NoLatencySamples   = QuotedTemplate("ERR No samples available for event %")
)

// UnknownReplconf returns the error for an unknown REPLCONF option.
func UnknownReplconf(option []byte) Error {
	return Error("ERR Unrecognized REPLCONF option: " + truncate(RedactOption(option), maxEchoLen))
}

// ExecAborted returns the error for an EXEC that was rejected for the given reason.
func ExecAborted(reason error) Error {
	return Error(execAbortPrefix + strings.TrimPrefix(reason.Error(), "ERR "))
}

const execAbortPrefix = "EXECABORT Transaction discarded because of: "

// ExecAbortCause is the inverse of ExecAborted. It returns other errors unchanged.
func ExecAbortCause(e Error) Error {
	cause, aborted := strings.CutPrefix(string(e), execAbortPrefix)
	if code, _, _ := strings.Cut(cause, " "); aborted && code != strings.ToUpper(code) {
		cause = "ERR " + cause
	}
	return Error(cause)
}

// Subscribed returns the error for a command that is not allowed on a RESP2 connection with
// subscriptions. name is the canonical command name.
func Subscribed(name string) Error {
	return Error("ERR Can't execute '" + name + "': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
}

// SpecialCharacters returns the error for a client attribute whose value would break the CLIENT
// LIST format. The argument names the attribute.
func SpecialCharacters(what string) Error {
	return Error("ERR " + what + " cannot contain spaces, newlines or special characters.")
}

// SubcommandArity returns the error for an unknown subcommand or a wrong number of arguments.
// container is the lowercase name of the parent command.
func SubcommandArity(container string, sub []byte) Error {
	return Error("ERR unknown subcommand or wrong number of arguments for " + quoted(RedactOption(sub)) + ". Try " +
		strings.ToUpper(container) + " HELP.")
}

// FAILOVER errors. The texts match Redis exactly.
const (
	ErrNoFailover         = Error("ERR No failover in progress.")
	ErrFailoverBusy       = Error("ERR FAILOVER already in progress.")
	ErrFailoverReplica    = Error("ERR FAILOVER is not valid when server is a replica.")
	ErrFailoverNoReplicas = Error("ERR FAILOVER requires connected replicas.")
	ErrFailoverForce      = Error("ERR FAILOVER with force option requires both a timeout and target HOST and IP.")
	ErrFailoverTarget     = Error("ERR FAILOVER target HOST and PORT is not a replica.")
	ErrFailoverOffline    = Error("ERR FAILOVER target replica is not online.")
	ErrFailoverTimeout    = Error("ERR FAILOVER timeout must be greater than 0")
)

// Permission errors. The texts match Redis exactly.
const (
	ErrKeyDenied     = Error("NOPERM No permissions to access a key")
	ErrChannelDenied = Error("NOPERM No permissions to access a channel")
)

// CommandDenied returns the error for a command that the user may not run. name is the canonical
// command name.
func CommandDenied(user, name string) Error {
	return Error("NOPERM User " + user + " has no permissions to run the '" + name + "' command")
}

// OptionDenied returns the ACL error for an option that would let a command read arbitrary keys.
func OptionDenied(option []byte, command string) Error {
	return Error("ERR " + strings.ToUpper(string(option)) + " option of " + strings.ToUpper(command) + " denied due to insufficient ACL permissions.")
}

// ACL errors specific to Holdfast.
const (
	// ErrTooManyUsers is returned when a change would exceed the limit on users or rules.
	ErrTooManyUsers = Error("ERR too many ACL users or rules")
	// ErrLevel is returned when some nodes run a release that is too old to apply the command.
	ErrLevel = Error("ERR this command requires a newer release on all nodes of the cluster")
	// ErrPlainPassword is returned when a forwarded rule contains a plaintext password.
	ErrPlainPassword = Error("ERR passwords must be hashed before they are forwarded")
)

// ErrEphemeral is an ephemeral node's reply to commands that persist data, change the membership or
// replicate to or from another system.
const ErrEphemeral = Error("ERR this command is not available on an ephemeral node, which persists nothing")

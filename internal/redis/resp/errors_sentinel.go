package resp

import "strconv"

// Sentinel errors. The texts match Redis Sentinel exactly.
const (
	// ErrNoSuchMaster is returned for a master name that does not belong to this cluster.
	ErrNoSuchMaster     = Error("ERR No such master with that name")
	ErrHelloOnly        = Error("ERR Only HELLO messages are accepted by Sentinel instances.")
	ErrUnknownFailure   = Error("ERR Unknown failure simulation specified")
	ErrScriptsDenied    = Error("ERR Reconfiguration of scripts path is denied for security reasons. Check the deny-scripts-reconfig configuration directive in your Sentinel configuration")
	ErrSentinelConfig   = Error("ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...] / SET <param> <value> [<param> <value> ...] are supported.")
	ErrMonitorQuorum    = Error("ERR Invalid quorum")
	ErrMonitorNoQuorum  = Error("ERR Quorum must be 1 or greater.")
	ErrMonitorPort      = Error("ERR Invalid port")
	ErrMonitorPortRange = Error("ERR Invalid port number.")
	ErrMonitorHost      = Error("ERR Invalid IP address or hostname specified")
	ErrMonitorDuplicate = Error("ERR Duplicate master name.")
)

// Holdfast-specific errors returned on the Sentinel port.
const (
	// ErrFixedMaster is the reply to SENTINEL MONITOR and SENTINEL REMOVE.
	ErrFixedMaster = Error("ERR masters cannot be added or removed because a node monitors only its own cluster; use the master-name directive to name it")
	// ErrFixedTimeouts is the reply to SENTINEL DEBUG with arguments.
	ErrFixedTimeouts = Error("ERR timeouts cannot be changed with this command; they are derived from the election-timeout directive")
	// ErrNodeCredentials is returned for an attempt to set the credentials that Sentinels use to
	// authenticate to each other.
	ErrNodeCredentials = Error("ERR sentinel-user and sentinel-pass are not supported; nodes authenticate to each other with cluster-secret")
	// ErrNoSimulation is the reply to SENTINEL SIMULATE-FAILURE.
	ErrNoSimulation = Error("ERR failure simulation is not supported")
	// ErrUntrusted is the reply when no password is set and a remote client attempts a change that
	// would affect other clients.
	ErrUntrusted = Error("NOPERM this command is restricted to local clients because the Sentinel port has no password; set sentinel-requirepass")
)

// Errors returned by SENTINEL CONFIG SET, SENTINEL SET and SENTINEL DEBUG. The texts match Redis
// Sentinel exactly.
const (
	SentinelConfigUnknown = QuotedTemplate("ERR Invalid argument % to SENTINEL CONFIG SET")
	SentinelConfigTwice   = QuotedTemplate("ERR Duplicate argument % to SENTINEL CONFIG SET")
	SentinelConfigMissing = QuotedTemplate("ERR Missing argument % value")
	SentinelConfigValue   = QuotedTemplate("ERR Invalid value % to SENTINEL CONFIG SET %")
	SentinelSetOption     = QuotedTemplate("ERR Unknown option or number of arguments for SENTINEL SET %")
	SentinelSetValue      = QuotedTemplate("ERR Invalid argument % for SENTINEL SET %")
	SentinelDebugOption   = QuotedTemplate("ERR Unknown option or number of arguments for SENTINEL DEBUG %")
	SentinelDebugValue    = QuotedTemplate("ERR Invalid argument % for SENTINEL DEBUG %")
)

// NoQuorum returns the error that SENTINEL CKQUORUM replies with when too few nodes are usable. The
// quorum and majority arguments indicate whether each threshold was reached.
func NoQuorum(usable int, quorum, majority bool) Error {
	text := "NOQUORUM " + strconv.Itoa(usable) + " usable Sentinels. "
	if !quorum {
		text += "Not enough available Sentinels to reach the specified quorum for this master"
	}
	if !quorum && !majority {
		text += ". "
	}
	if !majority {
		text += "Not enough available Sentinels to reach the majority and authorize a failover"
	}
	return Error(text)
}

// SENTINEL FAILOVER errors. The texts match Redis Sentinel exactly.
const (
	ErrInProgress    = Error("INPROG Failover already in progress")
	ErrNoGoodReplica = Error("NOGOODSLAVE No suitable replica to promote")
)

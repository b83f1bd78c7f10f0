package resp

// CLIENT TRACKING and CLIENT CACHING errors. The texts match Redis exactly.
const (
	ErrCachingYes           = Error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	ErrCachingNo            = Error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	ErrRedirectTwice        = Error("ERR A client can only redirect to a single other client")
	ErrRedirectNone         = Error("ERR The client ID you want redirect to does not exist")
	ErrPrefixNeedsBroadcast = Error("ERR PREFIX option requires BCAST mode to be enabled")
	ErrBroadcastOpt         = Error("ERR OPTIN and OPTOUT are not compatible with BCAST")
	ErrOptBoth              = Error("ERR You can't specify both OPTIN mode and OPTOUT mode")
	// Redis allows a mode change only after CLIENT TRACKING OFF.
	ErrSwitchBroadcast = Error("ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.")
	ErrSwitchOpt       = Error("ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.")
)

// Tracking errors specific to Holdfast. They are returned when a request exceeds the limits that
// keep prefix matching cheap.
const (
	ErrPrefixTooLong   = Error("ERR prefix exceeds the maximum length of 512 bytes")
	ErrTooManyPrefixes = Error("ERR too many tracking prefixes")
)

// PrefixOverlap returns the error for two overlapping prefixes. The second argument describes the
// other prefix and is either "an existing" or "another provided".
func PrefixOverlap(prefix, which, other string) Error {
	return Error("ERR Prefix " + quoted([]byte(prefix)) + " overlaps with " + which + " prefix " + quoted([]byte(other)) + ". Prefixes for a single client must not overlap.")
}

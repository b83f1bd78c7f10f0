package resp

// Errors related to session policies. They never repeat an argument, because it may be an owner.
const (
	ErrNoPolicy           = Error("ERR no such session policy")
	ErrPolicyWithoutOwner = Error("ERR the session policy has no OWNER, so its sessions cannot be listed or revoked")
	ErrPolicyLevel        = Error("TRYAGAIN Not executed: a policy with TOUCHAFTER or @text requires apply level 2; finish upgrading all nodes")
	ErrPolicyIndexing     = Error("TRYAGAIN Not executed: the session policy is still indexing existing keys")
	ErrSessionPrefix      = Error("NOPERM No permissions to access all keys with the policy's prefix")
	ErrSessionOwner       = Error("ERR an owner must not be empty")
	ErrSessionValue       = Error("ERR value is too complex for the session policy to find its owner")
	ErrSessionSwap        = Error("ERR the database is too large to check against the session policy's tombstones; raise work-limit")
	ErrSessionBlock       = Error("ERR BLOCK must be a number of seconds from 0 to 315360000")
	ErrSessionID          = Error("ERR a session ID must be 16 hex digits, as returned by SESSION LIST")
	ErrSessionSince       = Error("ERR Invalid SINCE value, must be >= 0")
)

package resp

// Permission errors. The texts match Redis exactly.
const (
	ErrKeyDenied     = Error("NOPERM this user has no permissions to access one of the keys used as arguments")
	ErrChannelDenied = Error("NOPERM this user has no permissions to access one of the channels used as arguments")
)

// CommandDenied returns the error for a command that the user may not run. name is the canonical
// command name.
func CommandDenied(name string) Error {
	return Error("NOPERM this user has no permissions to run the '" + name + "' command")
}

// ACL errors specific to Holdfast.
const (
	// ErrTooManyUsers rejects a change that would exceed the limit on users or rules.
	ErrTooManyUsers = Error("ERR too many ACL users or rules")
	// ErrLevel rejects a command because some nodes run a release that is too old to apply it.
	ErrLevel = Error("ERR this command requires a newer release on all nodes of the cluster")
	// ErrPlainPassword rejects a forwarded rule that contains a plaintext password.
	ErrPlainPassword = Error("ERR passwords must be hashed before they are forwarded")
)

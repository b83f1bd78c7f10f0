package resp

// Errors about what users may do, word for word.
const (
	ErrKeyDenied     = Error("NOPERM this user has no permissions to access one of the keys used as arguments")
	ErrChannelDenied = Error("NOPERM this user has no permissions to access one of the channels used as arguments")
)

// CommandDenied refuses a command that the user may not call. name is the canonical name.
func CommandDenied(name string) Error {
	return Error("NOPERM this user has no permissions to run the '" + name + "' command")
}

// Errors of our own about users.
const (
	// ErrTooManyUsers refuses another user, or more rules.
	ErrTooManyUsers = Error("ERR there are too many users, or too many rules")
	// ErrLevel refuses a command that the releases of some nodes do not know.
	ErrLevel = Error("ERR this needs a newer release on all nodes of the cluster")
	// ErrPlainPassword refuses a rule that has not been hashed before it was passed on.
	ErrPlainPassword = Error("ERR a password must be hashed before it is passed on")
)

package resp

import "strings"

// Set, HyperLogLog and SORT errors from Redis.
const (
	ErrTooManyKeys = Error("ERR Number of keys can't be greater than number of args")
	ErrNotHLL      = Error("WRONGTYPE Key is not a valid HyperLogLog string value.")
	ErrCorruptHLL  = Error("INVALIDOBJ Corrupted HLL object detected")
	ErrWeights     = Error("ERR One or more scores can't be converted into double")
)

// OptionDenied returns the ACL error for an option that would let a command read arbitrary keys.
func OptionDenied(option []byte, command string) Error {
	return Error("ERR " + strings.ToUpper(string(option)) + " option of " + strings.ToUpper(command) + " denied due to insufficient ACL permissions.")
}

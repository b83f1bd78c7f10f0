// Package script runs scripts and functions as redis-server 7 does: it gives them redis.call and its
// like, KEYS and ARGV, and the libraries, and converts between Lua's values and replies. It is
// deterministic. It knows no command and no key: a Host carries out what a script asks for.
package script

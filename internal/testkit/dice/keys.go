package dice

import "strings"

var stringGenerators = []generator{
	func(d Dice) []string {
		return with([]string{"SET", d.keyOf("s"), d.value()}, d.options(3, "NX", "XX", "GET", "KEEPTTL", "EX", "PX", "EXAT", "PXAT", "EX", "FOO")...)
	},
	func(d Dice) []string {
		return with([]string{"SET", d.keyOf("s"), d.value()}, d.options(1, "EX", "NX", "XX", "GET")...)
	},
	func(d Dice) []string {
		return with([]string{"GETEX", d.keyOf("s")}, d.options(2, "PERSIST", "EXAT", "PXAT")...)
	},
	func(d Dice) []string { return []string{d.pick("SETEX", "PSETEX"), d.keyOf("s"), d.ttl(), d.value()} },
	func(d Dice) []string {
		return []string{d.pick("SETNX", "GETSET", "APPEND", "INCRBYFLOAT"), d.keyOf("s"), d.value()}
	},
	func(d Dice) []string { return []string{d.pick("INCRBY", "DECRBY"), d.keyOf("s"), d.number()} },
	func(d Dice) []string {
		return []string{d.pick("GET", "STRLEN", "GETDEL", "INCR", "DECR", "GET", "GET"), d.keyOf("s")}
	},
	func(d Dice) []string {
		return []string{d.pick("GETRANGE", "SUBSTR"), d.keyOf("s"), d.number(), d.number()}
	},
	func(d Dice) []string {
		return []string{"SETRANGE", d.keyOf("s"), d.pick("0", "1", "5", "60", "-1", "x", "600000000"), d.value()}
	},
	func(d Dice) []string {
		return []string{d.pick("MSET", "MSETNX"), d.keyOf("s"), d.value(), d.keyOf("s"), d.value()}
	},
	func(d Dice) []string { return []string{"MGET", d.keyOf("s"), d.keyOf("s"), d.key()} },
	func(d Dice) []string {
		return with([]string{"LCS", d.keyOf("s"), d.keyOf("s")}, d.options(3, "LEN", "IDX", "IDX", "MINMATCHLEN", "WITHMATCHLEN")...)
	},
}

var keyGenerators = []generator{
	func(d Dice) []string {
		return with([]string{d.pick("EXPIRE", "PEXPIRE"), d.key(), d.ttl()}, d.options(2, "NX", "XX", "FOO")...)
	},
	func(d Dice) []string {
		return with([]string{d.pick("EXPIREAT", "PEXPIREAT"), d.key(), d.timestamp()}, d.options(2, "NX", "XX", "GT", "LT")...)
	},
	func(d Dice) []string {
		return []string{d.pick("TYPE", "PERSIST", "EXPIRETIME", "PEXPIRETIME"), d.key()}
	},
	func(d Dice) []string {
		return with([]string{d.pick("DEL", "UNLINK", "EXISTS", "TOUCH")}, d.times(3, d.key)...)
	},
	func(d Dice) []string { return []string{d.pick("RENAME", "RENAMENX", "COPY"), d.key(), d.key()} },
	func(d Dice) []string {
		options := d.pick("REPLACE", "DB 1", "DB 1 REPLACE", "db 0", "DB x", "DB 77", "DB 99999999999", "FOO")
		return with([]string{"COPY", d.key(), d.key()}, strings.Fields(options)...)
	},
}

var databaseGenerators = []generator{
	func(d Dice) []string { return []string{"MOVE", d.key(), d.pick("0", "1", "1", "2", "x", "16")} },
	func(d Dice) []string { return []string{"SELECT", d.pick("0", "1", "0")} },
	func(d Dice) []string {
		return []string{"SWAPDB", d.pick("0", "1", "2", "x", "16", "-1"), d.pick("0", "1", "2", "y")}
	},
	func(d Dice) []string { return []string{d.pick("DBSIZE", "DBSIZE", "DBSIZE", "FLUSHDB")} },
	func(d Dice) []string { return []string{"KEYS", d.pick("*", "s*", "[slh]*", "?1", "[^l]*", "")} },
}

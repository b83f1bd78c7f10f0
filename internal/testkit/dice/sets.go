package dice

import "strings"

// expand builds a command from a template, replacing k with a random key and v with a random value.
func (d Dice) expand(letter, line string) []string {
	args := strings.Fields(line)
	for i, arg := range args {
		switch arg {
		case "k":
			args[i] = d.keyOf(letter)
		case "v":
			args[i] = d.value()
		}
	}
	return args
}

// setGenerators generate set commands. To keep replies deterministic, SPOP and SRANDMEMBER request
// either no members or all of them.
var setGenerators = []generator{
	func(d Dice) []string {
		return d.expand("x", d.pick("SADD k v v v", "SADD k v v v v v", "SADD k v", "SREM k v v", "SREM k v", "SMOVE k k v"))
	},
	func(d Dice) []string {
		return d.expand("x", d.pick("SISMEMBER k v", "SMISMEMBER k v v v", "SCARD k", "SMEMBERS k", "SPOP k 0", "SPOP k 100", "SPOP k -1",
			"SRANDMEMBER k 0", "SRANDMEMBER k 100", "SRANDMEMBER k x",
			"SSCAN k 0 COUNT 1000", "SSCAN k 0 MATCH *1* COUNT 1000", "SSCAN k 0 COUNT 1 match 0 count 1000", "SSCAN k 0 TYPE set"))
	},
	func(d Dice) []string {
		return d.expand("x", d.pick("SUNION k k k", "SINTER k k", "SINTER k k k", "SDIFF k k", "SDIFF k k k",
			"SUNIONSTORE k k k", "SINTERSTORE k k k", "SDIFFSTORE k k k",
			"SINTERCARD 2 k k", "SINTERCARD 2 k k LIMIT 1", "SINTERCARD 1 k limit 0", "SINTERCARD 3 k k", "SINTERCARD 0 k"))
	},
}

// hllGenerators generate HyperLogLog commands. Single-key PFCOUNT is omitted because it modifies
// the value in Redis. A PFADD of several elements uses a key that string commands never corrupt,
// because Redis keeps the first elements if a later one fails.
var hllGenerators = []generator{func(d Dice) []string {
	return d.expand("p", d.pick("PFADD k", "PFADD k v", "PFADD intact v v v", "PFCOUNT k k", "PFCOUNT k k k",
		"PFMERGE k", "PFMERGE k k", "PFMERGE k intact", "PFMERGE k k k"))
}}

// sortGenerators generate SORT commands with a deterministic result order. ALPHA is used only with
// STORE, because Redis otherwise compares strings only up to the first NUL byte.
var sortGenerators = []generator{func(d Dice) []string {
	return d.expand(d.pick("l", "x", "z"), d.pick("SORT k", "SORT k DESC", "SORT k ALPHA STORE k", "SORT k ALPHA DESC LIMIT 1 2 STORE k",
		"SORT k LIMIT 0 2 STORE k", "SORT k BY nosort STORE k", "SORT k BY nosort DESC STORE k", "SORT k ALPHA GET # GET *1 STORE k",
		"SORT k BY *->f GET *->f GET #", "SORT k STORE", "SORT_RO k LIMIT 1 100"))
}}

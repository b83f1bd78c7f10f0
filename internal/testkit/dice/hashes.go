package dice

import "strings"

func (d Dice) field() string { return d.pick("f", "g", "h", "", "007", "x y\r\n\x00z") }

var hashGenerators = []generator{
	func(d Dice) []string {
		return with([]string{d.pick("HSET", "HMSET"), d.keyOf("h"), d.field(), d.value()}, d.options(2, d.field(), d.value())...)
	},
	func(d Dice) []string { return []string{"HSETNX", d.keyOf("h"), d.field(), d.value()} },
	func(d Dice) []string {
		return with([]string{d.pick("HDEL", "HMGET"), d.keyOf("h")}, d.times(3, d.field)...)
	},
	func(d Dice) []string { return []string{d.pick("HGET", "HEXISTS", "HSTRLEN"), d.keyOf("h"), d.field()} },
	func(d Dice) []string {
		return []string{d.pick("HLEN", "HGETALL", "HKEYS", "HVALS", "HGETALL"), d.keyOf("h")}
	},
	func(d Dice) []string { return []string{"HINCRBY", d.keyOf("h"), d.field(), d.number()} },
	func(d Dice) []string { return []string{"HINCRBYFLOAT", d.keyOf("h"), d.field(), d.value()} },
	func(d Dice) []string {
		options := d.pick("", "MATCH f*", "COUNT 1", "match ? count 100", "COUNT 100 MATCH *")
		return with([]string{"HSCAN", d.keyOf("h"), "0"}, strings.Fields(options)...)
	},
	func(d Dice) []string {
		options := d.pick("0", "100", "100 withvalues", "0 WITHVALUES", "x", "100 x", "1 WITHVALUES x")
		return with([]string{"HRANDFIELD", d.keyOf("h")}, strings.Fields(options)...)
	},
}

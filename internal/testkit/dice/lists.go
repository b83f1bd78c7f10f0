package dice

var listGenerators = []generator{
	func(d Dice) []string {
		return with([]string{d.pick("LPUSH", "RPUSH", "RPUSH", "LPUSHX", "RPUSHX"), d.keyOf("l")}, d.times(8, d.element)...)
	},
	func(d Dice) []string {
		return with([]string{d.pick("RPUSH", "LPUSH"), d.keyOf("l")}, d.times(100, d.element)...)
	},
	func(d Dice) []string { return []string{d.pick("LPOP", "RPOP", "LLEN"), d.keyOf("l")} },
	func(d Dice) []string { return []string{d.pick("LPOP", "RPOP"), d.keyOf("l"), d.index()} },
	func(d Dice) []string { return []string{"LRANGE", d.keyOf("l"), d.index(), d.index()} },
	func(d Dice) []string { return []string{"LINDEX", d.keyOf("l"), d.index()} },
	func(d Dice) []string { return []string{"LREM", d.keyOf("l"), d.index(), d.element()} },
	func(d Dice) []string {
		// Avoid indexes near the 64-bit limits, which overflow in Redis 7.2 and later.
		index := d.index()
		return []string{"LSET", d.keyOf("l"), index[:min(len(index), 16)], d.element()}
	},
	func(d Dice) []string {
		return []string{"LINSERT", d.keyOf("l"), d.randomCase(d.pick("BEFORE", "AFTER", "AFTER", "BEFORE", "FOO")), d.element(), d.element()}
	},
	func(d Dice) []string {
		if d.IntN(4) > 0 {
			return []string{"LTRIM", d.keyOf("l"), d.pick("0", "1", "-90"), d.pick("-1", "-2", "100")}
		}
		return []string{"LTRIM", d.keyOf("l"), d.index(), d.index()}
	},
	func(d Dice) []string {
		return with([]string{"LPOS", d.keyOf("l"), d.element()}, d.options(3, "RANK", "COUNT", "MAXLEN", "RANK", "COUNT")...)
	},
	func(d Dice) []string {
		return []string{"LMOVE", d.keyOf("l"), d.keyOf("l"), d.randomCase(d.pick("LEFT", "RIGHT")), d.randomCase(d.pick("LEFT", "RIGHT", "LEFT", "RIGHT", "UP"))}
	},
	func(d Dice) []string { return []string{"RPOPLPUSH", d.keyOf("l"), d.keyOf("l")} },
	func(d Dice) []string {
		keys := d.times(3, func() string { return d.keyOf("l") })
		command := with([]string{"LMPOP", d.pick("1", "2", "3", "0", "x")}, keys...)
		return with(with(command, d.randomCase(d.pick("LEFT", "RIGHT"))), d.options(1, "COUNT", "COUNT", "FOO")...)
	},
	blockingCommand,
}

package dice

import "strconv"

// bit returns a random bit offset.
func (d Dice) bit() string {
	if d.IntN(30) == 0 {
		return d.pick("-1", "x", "4294967296", "#", "1000")
	}
	return strconv.Itoa(d.IntN(100))
}

// width returns a random BITFIELD integer type.
func (d Dice) width() string {
	if d.IntN(30) == 0 {
		return d.pick("u64", "i65", "i0", "8", "", "u08", "I8")
	}
	return d.pick("u", "i", "i") + strconv.Itoa(1+d.IntN(63))
}

// fields returns up to n random BITFIELD operations.
func (d Dice) fields(n int, kinds ...string) []string {
	var out []string
	for range d.IntN(n + 1) {
		kind := d.pick(kinds...)
		out = append(out, d.randomCase(kind))
		if kind == "OVERFLOW" {
			out = append(out, d.randomCase(d.pick("WRAP", "SAT", "SAT", "WRAP", "FOO")))
			continue
		}
		out = append(out, d.width(), d.pick("", "", "#")+d.bit())
		if kind != "GET" {
			// Avoid SET values below -2^62, which Redis treats as overflow rather than underflow.
			out = append(out, d.pick("0", "1", "-1", "9223372036854775807", "x", "", strconv.Itoa(d.IntN(600)-300),
				strconv.FormatInt(int64(d.Uint64())>>(1+d.IntN(63)), 10)))
		}
	}
	return out
}

var bitGenerators = []generator{
	func(d Dice) []string {
		return []string{"SETBIT", d.keyOf("b"), d.bit(), d.pick("0", "1", "1", "1", "2")}
	},
	func(d Dice) []string { return []string{"GETBIT", d.keyOf("b"), d.bit()} },
	func(d Dice) []string { return with([]string{"BITCOUNT", d.keyOf("b")}, d.times(2, d.index)...) },
	func(d Dice) []string {
		return []string{"BITCOUNT", d.keyOf("b"), d.index(), d.index(), d.randomCase(d.pick("BIT", "BYTE", "BIT", "FOO"))}
	},
	func(d Dice) []string {
		return with([]string{"BITPOS", d.keyOf("b"), d.pick("0", "1", "2")}, d.times(2, d.index)...)
	},
	func(d Dice) []string {
		return []string{"BITPOS", d.keyOf("b"), d.pick("0", "1"), d.index(), d.index(), d.randomCase(d.pick("BIT", "BYTE", "BIT", "FOO"))}
	},
	func(d Dice) []string {
		sources := d.times(3, func() string { return d.keyOf(d.pick("b", "b", "s")) })
		return with([]string{"BITOP", d.randomCase(d.pick("AND", "OR", "XOR", "NOT", "FOO")), d.keyOf("b")}, sources...)
	},
	func(d Dice) []string {
		return with([]string{"BITFIELD", d.keyOf("b")}, d.fields(5, "GET", "SET", "INCRBY", "INCRBY", "OVERFLOW")...)
	},
	func(d Dice) []string {
		// The first operation extends the string to its final length. Otherwise the lengths could
		// differ, because Redis extends the string even for operations that fail.
		command := []string{"BITFIELD", d.keyOf("b"), "SET", "u8", "7000", d.pick("0", "1"), "OVERFLOW", "FAIL"}
		return with(command, d.fields(5, "GET", "SET", "INCRBY", "INCRBY")...)
	},
	func(d Dice) []string {
		return with([]string{"BITFIELD_RO", d.keyOf("b")}, d.fields(3, "GET", "GET", "GET", "SET")...)
	},
	func(d Dice) []string { return []string{d.pick("SET", "APPEND"), d.keyOf("b"), d.value()} },
}

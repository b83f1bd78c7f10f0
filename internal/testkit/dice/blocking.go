package dice

// blockingCommand returns a random blocking command. These are generated rarely, because each one
// that finds no element blocks for a millisecond.
func blockingCommand(d Dice) []string {
	letter := d.pick("l", "z")
	keys := d.times(3, func() string { return d.keyOf(letter) })
	timeout := d.pick("0.001", "1e-9", "0.0005", "1e-3", "-1", "x", "0x.001")
	switch pops := map[string][]string{"l": {"BLPOP", "BRPOP"}, "z": {"BZPOPMIN", "BZPOPMAX"}}[letter]; d.IntN(4) {
	case 0:
		return with(with([]string{d.pick(pops...)}, keys...), timeout)
	case 1:
		end := map[string]string{"l": d.pick("LEFT", "RIGHT"), "z": d.pick("MIN", "MAX")}[letter]
		command := with([]string{map[string]string{"l": "BLMPOP", "z": "BZMPOP"}[letter], timeout, d.pick("1", "1", "2", "3", "x")}, keys...)
		return with(with(command, d.randomCase(end)), d.options(1, "COUNT", "FOO")...)
	case 2:
		return []string{"BLMOVE", d.keyOf("l"), d.keyOf("l"), d.randomCase(d.pick("LEFT", "RIGHT")), d.randomCase(d.pick("LEFT", "RIGHT", "UP")), timeout}
	default:
		return []string{"BRPOPLPUSH", d.keyOf("l"), d.keyOf("l"), timeout}
	}
}

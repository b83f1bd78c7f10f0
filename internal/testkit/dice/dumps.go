package dice

// dumpPayloads are Redis DUMP payloads: a string, a hash and a corrupt payload.
var dumpPayloads = []string{
	"\x00\x05hello\t\x00\xb3\x80\x8e\xba1\xb2C\xbb",
	"\x10\f\f\x00\x00\x00\x02\x00\x81a\x02\x01\x01\xff\n\x00\x84\xa6\x93\xe8\xaa\x17\xe4\xdb",
	"\x00\x05hello\t\x00\xb3\x80\x8e\xba1\xb2C\xbc",
}

// dumpGenerators generate RESTORE commands. DUMP is omitted because its payloads differ from
// Redis's; the tests in package command compare the decoded values instead.
var dumpGenerators = []generator{
	func(d Dice) []string {
		return with([]string{"RESTORE", d.key(), d.pick("0", "0", "0", "-1", "100000", "x"), d.pick(dumpPayloads...)},
			d.options(2, "REPLACE", "REPLACE", "IDLETIME", "FREQ", "FOO")...)
	},
	func(d Dice) []string {
		return with([]string{"RESTORE", d.key(), d.futureTimestamp(), d.pick(dumpPayloads...), "ABSTTL"}, d.options(1, "REPLACE")...)
	},
}

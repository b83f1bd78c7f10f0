package testkit

import "strings"

// ParseSetCommands returns the keys and values of the SET commands in a RESP command stream, such
// as an export. Keys and values must not contain line breaks.
func ParseSetCommands(commands []byte) map[string]string {
	keys := map[string]string{}
	lines := strings.Split(string(commands), "\r\n") // a length line precedes each argument
	for i, line := range lines {
		if line == "SET" {
			keys[lines[i+2]] = lines[i+4]
		}
	}
	return keys
}

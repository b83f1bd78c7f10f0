package config

import (
	"errors"
	"strings"
)

// The letters of notify-keyspace-events, in the order in which CONFIG GET shows them. A stands for
// all of maxEvents.
const (
	maxEvents   = "g$lshzxetd"
	otherEvents = "nKEm"
	// laterEvents are letters of Redis 8 and Valkey 9 for events that there are none of here.
	laterEvents = "ocaSTIV"
)

// events is the kind of notify-keyspace-events.
func events(field func(c *Config) *string) kind {
	return scalar[string]{label: "letters", field: field, parse: parseEvents, text: func(v string) string { return v }}
}

// parseEvents puts the letters in order, and leaves out those that change nothing.
func parseEvents(word string) (string, error) {
	if strings.Trim(word, "A"+maxEvents+otherEvents+laterEvents) != "" {
		return "", errors.New("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.") //nolint:staticcheck // Redis's wording
	}
	chosen := func(letters string) string {
		return strings.Map(func(letter rune) rune {
			if strings.ContainsRune(word, letter) {
				return letter
			}
			return -1
		}, letters)
	}
	most := chosen(maxEvents)
	if most == maxEvents || strings.Contains(word, "A") {
		most = "A"
	}
	return most + chosen(otherEvents), nil
}

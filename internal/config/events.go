package config

import (
	"errors"
	"strings"
)

// The event classes of notify-keyspace-events, in CONFIG GET order. "A" is short for allEvents.
const (
	allEvents   = "g$lshzxetd"
	otherEvents = "nKEm"
	// unsupportedEvents are Redis 8 and Valkey 9 classes that Holdfast never publishes.
	unsupportedEvents = "ocaSTIV"
)

// eventsKind accepts the event class letters of notify-keyspace-events.
func eventsKind(field func(c *Config) *string) kind {
	return scalar[string]{label: "letters", field: field, parse: parseEvents, format: func(v string) string { return v }}
}

// parseEvents normalizes a string of event class letters and drops the letters that have no effect.
func parseEvents(arg string) (string, error) {
	if strings.Trim(arg, "A"+allEvents+otherEvents+unsupportedEvents) != "" {
		return "", errors.New("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.") //nolint:staticcheck // Redis's wording
	}
	chosen := func(letters string) string {
		return strings.Map(func(letter rune) rune {
			if strings.ContainsRune(arg, letter) {
				return letter
			}
			return -1
		}, letters)
	}
	classes := chosen(allEvents)
	if classes == allEvents || strings.Contains(arg, "A") {
		classes = "A"
	}
	return classes + chosen(otherEvents), nil
}

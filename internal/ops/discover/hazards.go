package discover

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
)

// A hazard is a library whose keys a policy would damage or fail to protect.
type hazard struct {
	matches func(e entry) bool
	warning string
	// writesEnded is set if the library writes to a key after deleting it, so that a tombstone
	// would discard legitimate writes.
	writesEnded bool
}

var hazards = []*hazard{
	{
		matches: keyContains("sessions:expires:"),
		warning: "Spring Session's indexed repository is not supported, because it writes to ended " +
			"sessions. Revoke sessions through its own API.",
		writesEnded: true,
	},
	{
		matches:     hasFields("absexp", "sldexp", "data"),
		warning:     "ASP.NET Core is not supported, because it reuses the IDs of ended sessions.",
		writesEnded: true,
	},
	{
		matches: hasFields("_class"),
		warning: "Spring Data repositories save a key by deleting and recreating it, so a tombstone " +
			"would discard every save.",
		writesEnded: true,
	},
	{
		matches: keyContains("redisson:tomcat_session:"),
		warning: "no path can read Kryo, the default codec of Redisson's Tomcat sessions. With readMode " +
			"MEMORY, Tomcat also keeps a copy of each session that a revocation does not reach.",
	},
	{
		matches: keyContains("active-sessions-"),
		warning: "Better Auth keeps its own list of each user's sessions. Revoke them through its API.",
	},
}

func keyContains(text string) func(entry) bool {
	return func(e entry) bool { return strings.Contains(e.key, text) }
}

func hasFields(names ...string) func(entry) bool {
	return func(e entry) bool {
		found := 0
		for field := range e.strings() {
			if slices.Contains(names, string(field)) {
				found++
			}
		}
		return found == len(names)
	}
}

// maxGroups limits the number of prefixes that are remembered for one kind of warning.
const maxGroups = 100

// noteHazards records the hazards that e is evidence of.
func (d *discovery) noteHazards(db int, e entry) {
	for _, h := range hazards {
		groups := d.hazards[h]
		if len(groups) == maxGroups || !h.matches(e) {
			continue
		}
		if g := d.groupOf(db, e.key); !slices.Contains(groups, g) {
			d.hazards[h] = append(groups, g)
		}
	}
}

// hazardsWhere returns the hazards that were seen in a group for which match returns true.
func (d *discovery) hazardsWhere(match func(keyGroup) bool) (list []*hazard) {
	for _, h := range hazards {
		if slices.ContainsFunc(d.hazards[h], match) {
			list = append(list, h)
		}
	}
	return list
}

// spellings returns the bytes by which the owner can be recognized in a format that no path reads.
func spellings(owner string) [][]byte {
	kryo := []byte(owner)
	kryo[len(kryo)-1] |= 0x80 // marks the end of an ASCII string
	list := [][]byte{[]byte(owner), kryo}

	const uuidBytes = 16
	uuid, err := hex.DecodeString(strings.ReplaceAll(owner, "-", ""))
	if err == nil && len(uuid) == uuidBytes {
		list = append(list, uuid)
	}
	return list
}

// mentionsOwner reports whether value contains the owner's bytes, and is unlikely to do so by
// chance. If the value was decoded, its strings and integers have already been compared with the
// owner, so a short match is almost certainly part of a timestamp or a token.
func (d *discovery) mentionsOwner(value []byte, decoded bool) bool {
	const minBytes, minBytesIfDecoded = 4, 8
	if len(d.Owner) < minBytes || decoded && len(d.Owner) < minBytesIfDecoded {
		return false
	}
	return slices.ContainsFunc(d.spellings, func(s []byte) bool { return bytes.Contains(value, s) })
}

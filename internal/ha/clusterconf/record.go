// Package clusterconf reconciles the nodes' config files with the replicated state that they
// describe: the cluster-wide directives, the users and the session policies.
//
// The rule is a three-way merge. The log holds a digest of each item as every member's files
// specify it, and a baseline, which is the value on which the files last agreed. Once all members
// agree on another value, it becomes the baseline and is applied to the cluster. Commands such as
// CONFIG SET do not move the baseline, so unchanged files never undo them.
package clusterconf

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// Record is the replicated record of what the config files specify. Its maps are never modified.
type Record struct {
	Baseline Digests
	Members  map[string]Digests // by node ID; a member that has not reported yet is missing
}

// Report returns the record after member self has reported that its files specify own, and the
// items that must be set to self's values in the same step. cluster holds the values in effect, and
// members lists the cluster's members.
func (r Record) Report(self string, own, cluster Digests, members []string) (next Record, edited []Item) {
	next = Record{Baseline: Digests{}, Members: map[string]Digests{self: own}}
	maps.Copy(next.Baseline, r.Baseline)
	for _, id := range members {
		if files, reported := r.Members[id]; reported && id != self {
			next.Members[id] = files
		}
	}

	before, reported := r.Members[self]
	for _, item := range differing(r.Baseline, own) {
		if len(next.having(item, own[item], members)) < len(members) {
			continue
		}

		// A sole survivor may have outlived the members that contradicted its outdated files. The
		// baseline stays, so Differences keeps listing the item until a second member confirms it.
		unconfirmed := len(members) == 1 && reported && before[item] == own[item]
		if unconfirmed && own[item] != cluster[item] {
			continue
		}

		next.Baseline.set(item, own[item])
		if !unconfirmed {
			edited = append(edited, item)
		}
	}
	return next, edited
}

// having returns the members that have reported the given digest for item.
func (r Record) having(item Item, digest string, members []string) []string {
	return slices.DeleteFunc(slices.Clone(members), func(id string) bool {
		files, reported := r.Members[id]
		return !reported || files[item] != digest
	})
}

// Difference is an item for which some members' files specify another value than the cluster has.
type Difference struct {
	Item  Item
	Nodes []string // members whose files specify the same such value
	// Waiting lists the members that must restart with that value for it to take effect. It is
	// empty if restarts would not apply the value.
	Waiting []string
}

// Differences compares the members' files with the cluster's values. The result is sorted by item.
func (r Record) Differences(cluster Digests, members []string) (list []Difference) {
	for _, item := range items(append(slices.Collect(maps.Values(r.Members)), r.Baseline, cluster)...) {
		if !item.notable(r.Baseline[item] != "" || len(r.having(item, "", members)) < len(r.reported(members))) {
			continue
		}
		d := Difference{Item: item}
		for _, id := range r.reported(members) {
			digest := r.Members[id][item]
			if digest == cluster[item] || item.scaled(digest, r.Baseline) {
				continue
			}
			d.Nodes = r.having(item, digest, members)
			if digest != r.Baseline[item] {
				d.Waiting = slices.DeleteFunc(slices.Clone(members), func(id string) bool { return slices.Contains(d.Nodes, id) })
				break
			}
		}
		if len(d.Nodes) > 0 {
			list = append(list, d)
		}
	}
	return list
}

func (r Record) reported(members []string) []string {
	return slices.DeleteFunc(slices.Clone(members), func(id string) bool { return r.Members[id] == nil })
}

// Encode returns the baseline, followed by each member's ID and its differences from the baseline.
// Equal records have equal encodings.
func (r Record) Encode() string {
	b := appendDigests(nil, nil, r.Baseline)
	for _, id := range slices.Sorted(maps.Keys(r.Members)) {
		b = appendDigests(codec.AppendBytes(b, id), r.Baseline, r.Members[id])
	}
	return string(b)
}

func appendDigests(b []byte, base, d Digests) []byte {
	list := differing(base, d)
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, item := range list {
		b = codec.AppendBytes(codec.AppendBytes(codec.AppendBytes(b, item.Directive), item.Name), d[item])
	}
	return b
}

var errRecord = errors.New("malformed configuration record")

// Decode is the inverse of Encode. The empty string decodes to an empty record.
func Decode(contents string) (Record, error) {
	if contents == "" {
		return Record{}, nil
	}
	in := &codec.Reader{Rest: []byte(contents)}
	r := Record{Baseline: readDigests(in, nil), Members: map[string]Digests{}}
	for len(r.Members) < maxMembers && len(in.Rest) > 0 {
		id := in.Text()
		if r.Members[id] != nil {
			return Record{}, errRecord
		}
		r.Members[id] = readDigests(in, r.Baseline)
	}
	if !in.Done() {
		return Record{}, errRecord
	}
	return r, nil
}

// maxMembers bounds the number of copies of the baseline that Decode makes.
const maxMembers = 256

func readDigests(in *codec.Reader, base Digests) Digests {
	d := Digests{}
	maps.Copy(d, base)
	for range in.Count() {
		item := Item{Directive: in.Text(), Name: in.Text()}
		d.set(item, in.Text())
	}
	return d
}

package clusterconf

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/redis/acl"
)

// model is a cluster with one item, whose values stand for their own digests.
type model struct {
	item   Item
	record Record
	files  map[string]string // by member
	down   map[string]bool
	value  string
}

// do executes a step: "n1=v" starts or restarts a member with v in its files, "n1!" stops it, "-n1"
// removes it, and "set=v" changes the value at run time. The running members then report.
func (m *model) do(t *testing.T, step string) {
	t.Helper()
	switch id, value, _ := strings.Cut(step, "="); {
	case id == "set":
		m.value = value
	case id[0] == '-':
		delete(m.files, id[1:])
	case strings.HasSuffix(id, "!"):
		m.down[strings.TrimSuffix(id, "!")] = true
	default:
		m.files[id], m.down[id] = value, false
	}
	for _, id := range m.members() {
		if m.down[id] {
			continue
		}
		next, edited := m.record.Report(id, m.digests(m.files[id]), m.digests(m.value), m.members())
		if len(edited) > 0 {
			m.value = m.files[id]
		}
		var err error
		if m.record, err = Decode(next.Encode()); err != nil {
			t.Fatal(err)
		}
	}
}

func (m *model) members() []string { return slices.Sorted(maps.Keys(m.files)) }

func (m *model) digests(value string) Digests {
	d := Digests{}
	d.set(m.item, value)
	return d
}

// Each case starts from three members whose files specify "a".
func TestEditsNeedAllMembers(t *testing.T) {
	for _, tc := range []struct{ name, steps, value, difference string }{
		{"edit in progress", "n1=b n2=b", "a", "[n1 n2] [n3]"},
		{"edit complete", "n1=b n2=b n3=b", "b", ""},
		{"edit abandoned", "n1=b n1=a", "a", ""},
		{"edit rolled back", "n1=b n2=b n3=b n1=a n2=a n3=a", "a", ""},
		{"typo on one node", "n1=b n2=c n3=b", "a", "[n1 n3] [n2]"},
		{"removal in progress", "n1= n2=", "a", "[n1 n2] [n3]"},
		{"removal complete", "n1= n2= n3=", "", ""},
		{"created at run time", "n1= n2= n3= set=c n1= n2= n3=", "c", ""},
		{"unchanged files", "set=c n1=a n2=a n3=a", "c", "[n1 n2 n3] []"},
		{"deleted at run time", "set= n1=a n2=a n3=a", "", "[n1 n2 n3] []"},
		{"edit after a command", "set=c n1=b n2=b n3=b", "b", ""},
		{"files catching up with a command", "set=c n1=c", "c", "[n2 n3] []"},
		{"outdated node", "n1=b n2=b n3=b n3=a", "b", "[n3] [n1 n2]"},
		{"outdated new node", "n1=b n2=b n3=b n4=a", "b", "[n4] [n1 n2 n3]"},
		{"outdated node corrected", "set=c n3=old n3=a", "c", "[n1 n2 n3] []"},
		{"outdated sole survivor", "n3=old n1! n2! -n1 -n2 n3=old", "a", "[n3] []"},
		{"sole survivor edited", "n3=old -n1 -n2 n3=b", "b", ""},
		{"member down", "n3! n1=b n2=b", "a", "[n1 n2] [n3]"},
		{"member removed", "n3! n1=b n2=b -n3", "b", ""},
		{"member rebuilt", "n3! n1= n2= -n3 n3=", "", ""},
		{"all members replaced", "n4=b n5=b n6=b -n1 -n2 -n3", "b", ""},
		{"image rolled back", "n1=b n2=b n3=b n4=a -n1 n5=a -n2 n6=a -n3", "a", ""},
		{"sole survivor lacks the user", "n3= -n1 -n2 n3=", "a", "[n3] []"},
		{"sole survivor confirmed by a member", "n3= -n1 -n2 n4=", "", ""},
		{"sole survivor confirmed by a command", "n3=b -n1 -n2 set=b n3=a", "a", ""},
	} {
		m := &model{item: Item{User, "app"}, files: map[string]string{}, down: map[string]bool{}}
		for step := range strings.FieldsSeq("n1=a n2=a n3=a " + tc.steps) {
			m.do(t, step)
		}
		var difference string
		for _, d := range m.record.Differences(m.digests(m.value), m.members()) {
			difference += fmt.Sprint(d.Nodes, d.Waiting)
		}
		if m.value != tc.value || difference != tc.difference {
			t.Errorf("%s: value %q, difference %q; want %q, %q", tc.name, m.value, difference, tc.value, tc.difference)
		}
	}
}

// After any sequence of restarts, additions and removals, a file that differs from the cluster is
// reported, and the value on which two or more members agree is in effect.
func TestFilesAreAppliedOrReported(t *testing.T) {
	steps := strings.Fields("n1= n1=a n1=b n2= n2=a n2=b n3= n3=a n3=b -n1 -n2 -n3")
	seen := map[string]bool{}

	for queue := []string{"n1=a"}; len(queue) > 0; queue = queue[1:] {
		history := queue[0]
		m := &model{item: Item{User, "app"}, files: map[string]string{}, down: map[string]bool{}}
		for step := range strings.FieldsSeq(history) {
			m.do(t, step)
		}

		state := fmt.Sprint(m.record, m.value)
		if seen[state] || len(m.files) == 0 {
			continue
		}
		seen[state] = true

		values := slices.Compact(slices.Sorted(maps.Values(m.files)))
		applied := slices.Equal(values, []string{m.value})
		reported := len(m.record.Differences(m.digests(m.value), m.members())) > 0
		agreed := len(values) == 1 && len(m.files) > 1
		if applied == reported || agreed && !applied {
			t.Fatalf("%s: value %q, difference reported: %v", history, m.value, reported)
		}

		for _, step := range steps {
			queue = append(queue, history+" "+step)
		}
	}
}

// Outdated files are not applied while the only up-to-date member is being rebuilt.
func TestRemovedMemberCountsUntilItCouldHaveRejoined(t *testing.T) {
	members := []roster.Member{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}
	recent := recentMembers{}
	recent.update(members, 0)

	if got := recent.update(members[:2], rejoinGrace); len(got) != 3 {
		t.Errorf("members during the grace period: %v", got)
	}
	if got := recent.update(members[:2], rejoinGrace+1); len(got) != 2 {
		t.Errorf("members after the grace period: %v", got)
	}
}

// A member that has not reported does not count as one whose files lack the item.
func TestSilentMemberDelaysRemoval(t *testing.T) {
	files := Digests{{User, "app"}: "a"}
	r := Record{Baseline: files, Members: map[string]Digests{"n1": files}}
	if _, edited := r.Report("n1", Digests{}, files, []string{"n1", "n2"}); len(edited) > 0 {
		t.Errorf("applied %v", edited)
	}
}

// Disagreement about one item does not delay another.
func TestItemsAreIndependent(t *testing.T) {
	memory := Item{Directive: "maxmemory"}
	r := Record{Members: map[string]Digests{"n2": {defaultUser: "new", memory: "2"}}}
	_, edited := r.Report("n1", Digests{defaultUser: "new", memory: "1"}, nil, []string{"n1", "n2"})
	if !slices.Equal(edited, []Item{defaultUser}) {
		t.Errorf("applied %v", edited)
	}
}

// Applications enable keyspace notifications, and scaling changes expected-voters.
func TestRoutineChangesDoNotDiffer(t *testing.T) {
	files := Digests{{Directive: "expected-voters"}: "3"}
	r := Record{Baseline: files, Members: map[string]Digests{"n1": files}}
	got := r.Differences(Digests{{Directive: "notify-keyspace-events"}: "x", {Directive: "maxmemory"}: "x"}, []string{"n1"})
	if len(got) != 1 || got[0].Item.Directive != "maxmemory" {
		t.Errorf("got %v", got)
	}
}

// A dead member delays an edit of expected-voters like any other, which the operator must know.
func TestPendingExpectedVotersDiffer(t *testing.T) {
	r := Record{Members: map[string]Digests{"n1": {{Directive: "expected-voters"}: "3"}, "n2": {}}}
	if got := r.Differences(Digests{}, []string{"n1", "n2"}); len(got) != 1 || !slices.Equal(got[0].Waiting, []string{"n2"}) {
		t.Errorf("got %v", got)
	}
}

func TestEveryClusterWideDirectiveIsAnItem(t *testing.T) {
	all := Values{Settings: config.Default().Replicated()}.all()
	for _, d := range config.Directives() {
		if _, isItem := all[Item{Directive: d.Name}]; isItem != (d.Replicated && d.Name != "requirepass") {
			t.Errorf("%s: replicated %v, item %v", d.Name, d.Replicated, isItem)
		}
	}
}

func TestDigestsIgnoreDefaultsAndPasswordOrder(t *testing.T) {
	digests := func(rules ...string) Digests {
		u, err := acl.New("app").With(rules...)
		if err != nil {
			t.Fatal(err)
		}
		return Values{Settings: config.Default().Replicated(), Users: acl.NewUsers(acl.Default(), u)}.digests()
	}
	a, b := acl.HashRule(">a"), acl.HashRule(">b")
	if both := digests(a, b); len(both) != 1 || !maps.Equal(both, digests(b, a)) || maps.Equal(both, digests(a)) {
		t.Errorf("got %q, reordered %q, with one password %q", both, digests(b, a), digests(a))
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Record{Baseline: Digests{defaultUser: "a"}, Members: map[string]Digests{"n1": {}, "n2": {defaultUser: "b"}}}.Encode())
	f.Fuzz(func(t *testing.T, contents string) {
		r, err := Decode(contents)
		if err != nil {
			return
		}
		if again, err := Decode(r.Encode()); err != nil || again.Encode() != r.Encode() {
			t.Errorf("%q does not survive a round trip: %v", contents, err)
		}
	})
}

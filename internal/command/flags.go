package command

import "math"

// flagNames lists the flags in the order in which COMMAND INFO shows them. "write" and "readonly"
// come first in that reply, but are derived from the route.
var flagNames = [...]struct {
	flag Flags
	name string
}{
	{FlagDenyOOM, "denyoom"},
	{FlagAdmin, "admin"},
	{FlagPubSub, "pubsub"},
	{FlagNoScript, "noscript"},
	{FlagBlocking, "blocking"},
	{FlagLoading, "loading"},
	{FlagStale, "stale"},
	{FlagSkipMonitor, "skip_monitor"},
	{FlagSkipSlowlog, "skip_slowlog"},
	{FlagFast, "fast"},
	{FlagNoAuth, "no_auth"},
	{FlagNoMandatoryKeys, "no_mandatory_keys"},
	{FlagNoAsyncLoading, "no_async_loading"},
	{FlagNoMulti, "no_multi"},
	{FlagMovableKeys, "movablekeys"},
	{FlagAllowBusy, "allow_busy"},
}

// keyFlagNames lists the key specification flags, indexed by bit.
var keyFlagNames = [...]string{
	"RO", "RW", "OW", "RM", "access", "update", "insert", "delete", "not_key", "incomplete", "variable_flags",
}

// IsWrite reports whether Redis flags the command as "write".
func (s *Spec) IsWrite() bool { return s.Do.Route == RouteWrite || s.Has(FlagMarkedWrite) }

// IsReadOnly reports whether Redis flags the command as "readonly".
func (s *Spec) IsReadOnly() bool {
	return s.Do.Route == RouteRead && !s.Has(FlagMarkedWrite) && !s.Has(FlagNotReadOnly)
}

// FlagNames returns the flags as shown by COMMAND INFO.
func (s *Spec) FlagNames() []string {
	var names []string
	switch {
	case s.IsWrite():
		names = append(names, "write")
	case s.IsReadOnly():
		names = append(names, "readonly")
	}
	for _, f := range flagNames {
		if s.Has(f.flag) {
			names = append(names, f.name)
		}
	}
	return names
}

// Names returns the flags as shown by COMMAND INFO.
func (f KeyFlags) Names() (names []string) {
	for i, name := range keyFlagNames {
		if f&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// KeyRange is the legacy key description in COMMAND INFO: the positions of the first and last key,
// and the step between keys. A negative Last counts from the end. All fields are 0 if the keys do
// not form such a range.
type KeyRange struct{ First, Last, Step int }

// KeyRange derives the legacy range from a single key specification, or from adjacent ones with a
// step of 1.
func (s *Spec) KeyRange() KeyRange {
	if len(s.Keys) == 1 && s.Keys[0].isRange() {
		k := s.Keys[0]
		return KeyRange{First: k.First, Last: k.absoluteLast(), Step: k.Step}
	}
	r := KeyRange{First: math.MaxInt, Step: 1}
	for i := range s.Keys {
		k := &s.Keys[i]
		if !k.isRange() || k.Step != 1 || (r.Last != 0 && r.Last != k.First-1) {
			continue
		}
		r.First = min(r.First, k.First)
		r.Last = k.absoluteLast()
	}
	if r.Last == 0 {
		return KeyRange{}
	}
	return r
}

func (k *Keys) isRange() bool { return k.KeyNum == 0 && k.Keyword == "" && k.Search == nil }

func (k *Keys) absoluteLast() int {
	if k.Last < 0 {
		return k.Last
	}
	return k.First + k.Last
}

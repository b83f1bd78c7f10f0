package verify

import (
	"testing"
	"time"
)

func TestExpiryCheckerRejectsAnomalies(t *testing.T) {
	master := func(at int, present bool) sighting {
		return sighting{source: "master", present: present, asOf: millis(at, at).start, margin: masterExpiryMargin, period: millis(at, at+1)}
	}
	replica := func(at int, present bool) sighting {
		return sighting{source: "replica", present: present, stale: true, margin: replicaExpiryMargin, period: millis(at, at+1)}
	}
	with := func(s sighting, change func(*sighting)) sighting { change(&s); return s }
	caughtUp := func(s *sighting) { s.asOf = s.start }
	byRenewal := func(s *sighting) { s.renewal = true }
	expiresAt := func(at int64) func(*sighting) { return func(s *sighting) { s.expires = at } }
	once := []ttlWrite{{2 * time.Second, millis(0, 10)}}
	renewed := []ttlWrite{once[0], {5 * time.Second, millis(1000, 1010)}}
	persisted := []ttlWrite{once[0], {noExpiry, millis(1000, 1010)}}
	revived := []ttlWrite{once[0], {time.Second, millis(3000, 3001)}}
	inDoubt := []ttlWrite{once[0], {5 * time.Second, period{time.Second, noExpiry}}}
	missedRenewal := []sighting{replica(500, true), replica(2100, false), master(2200, true)}
	for name, tt := range map[string]struct {
		target    Target
		writes    []ttlWrite
		sightings []sighting
		want      string
	}{
		"on time":                {Target{}, once, []sighting{master(2200, true), master(2300, false)}, ""},
		"early":                  {Target{}, once, []sighting{master(1700, false)}, "early"},
		"late":                   {Target{}, once, []sighting{master(2300, true)}, "late"},
		"late with wrong clocks": {Target{WrongClocks: true}, once, []sighting{master(9000, true)}, ""},
		"renewal lost":           {Target{}, renewed, []sighting{master(3000, false)}, "early"},
		"PERSIST lost":           {Target{}, persisted, []sighting{master(9000, false)}, "early"},
		"in doubt, not executed": {Target{}, inDoubt, []sighting{master(2100, false)}, ""},
		"in doubt, executed":     {Target{}, inDoubt, []sighting{master(9000, true)}, ""},
		"renewed too late":       {Target{}, revived, []sighting{with(master(3000, true), byRenewal)}, "late"},
		"reappeared":             {Target{WrongClocks: true}, once, []sighting{master(2000, false), master(2010, true)}, "reappeared"},
		"expire time moved":      {Target{}, once, []sighting{with(master(20, true), expiresAt(1)), with(master(30, true), expiresAt(2))}, "expire times"},
		"replica lacks the key":  {Target{}, once, []sighting{replica(20, false), replica(30, true)}, ""},
		"replica lags":           {Target{}, once, []sighting{master(2000, false), replica(2900, true)}, ""},
		"replica late":           {Target{}, once, []sighting{replica(3100, true)}, "late"},
		"replica early":          {Target{}, once, []sighting{replica(20, true), replica(1000, false)}, "early"},
		"replica missed renewal": {Target{}, renewed, missedRenewal, ""},
		"replica knew renewal":   {Target{}, renewed, []sighting{with(replica(2100, false), caughtUp)}, "early"},
	} {
		item := expiringItem{writes: tt.writes, sightings: tt.sightings}
		wantAnomaly(t, name, item.check(&tt.target), tt.want)
	}
}

func TestTimeCheckerRejectsStepsBack(t *testing.T) {
	before := timeReading{source: "a", time: time.Second}
	wantAnomaly(t, "equal", checkTimeAdvances(before, before), "")
	wantAnomaly(t, "same source", checkTimeAdvances(before, timeReading{source: "a", time: 999 * time.Millisecond}), "back by 1ms")
	wantAnomaly(t, "other estimate", checkTimeAdvances(before, timeReading{source: "b", time: 999 * time.Millisecond}), "")
	wantAnomaly(t, "other master", checkTimeAdvances(before, timeReading{source: "b"}), "back by 1s")
}

package raftnode

import (
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// A disk counts as slow after this many consecutive slow syncs. An election performs two syncs.
	// The limit is higher for appends, because a large entry is slow on any disk.
	slowVoteRun   = 2
	slowAppendRun = 5
	// slowDiskExpiry is how long a disk still counts as slow after its last sync.
	slowDiskExpiry = 5 * time.Minute
)

// diskLatency tracks how long syncs take on this node. It is safe for concurrent use.
type diskLatency struct {
	host *host.Host
	cfg  *Config
	mu   struct {
		sync.Mutex
		votes, appends slowRun
	}
}

// slowRun counts consecutive slow syncs of one file.
type slowRun struct {
	count int
	last  time.Duration // duration of the last sync, slow or not
	at    time.Duration // when that sync finished (clock.Mono)
}

func (r *slowRun) add(took, threshold, now time.Duration) {
	r.count++
	if took <= threshold {
		r.count = 0
	}
	r.last, r.at = took, now
}

// latency returns the duration of the last sync if that sync is recent and at least minCount
// consecutive syncs were slow. Otherwise it returns 0.
func (r *slowRun) latency(minCount int, now time.Duration) time.Duration {
	if r.count < minCount || now-r.at > slowDiskExpiry {
		return 0
	}
	return r.last
}

func (d *diskLatency) threshold() time.Duration { return d.host.ElectionTimeout / 4 }

func (d *diskLatency) voteSynced(took time.Duration) {
	d.mu.Lock()
	d.mu.votes.add(took, d.threshold(), clock.Mono())
	d.mu.Unlock()
	if took > d.threshold() {
		d.host.Limited.Log("slow vote", slog.LevelWarn, "slow disk is delaying elections; use a faster disk or raise election-timeout",
			"dir", d.cfg.Dir, "sync", took, "election_timeout", d.host.ElectionTimeout)
	}
}

func (d *diskLatency) appended(took time.Duration) {
	d.mu.Lock()
	d.mu.appends.add(took, d.threshold(), clock.Mono())
	if took <= d.threshold() {
		d.mu.votes.count = 0 // the disk has recovered, and the next vote may be days away
	}
	d.mu.Unlock()
	if observe := d.cfg.Observe.StoreLogs; observe != nil {
		observe(took)
	}
}

// lastVoteSync returns how long the last term or vote write took, or 0 if there was none.
func (d *diskLatency) lastVoteSync() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.votes.last
}

func (d *diskLatency) slowSync() time.Duration {
	now := clock.Mono()
	d.mu.Lock()
	defer d.mu.Unlock()
	return max(d.mu.votes.latency(slowVoteRun, now), d.mu.appends.latency(slowAppendRun, now))
}

// warnSlow warns that the disk is too slow for the election timeout. Heartbeats wait for appends,
// so a few slow appends in a row make this node appear to be down.
func (d *diskLatency) warnSlow(took time.Duration) {
	d.host.Limited.Log("slow", slog.LevelWarn, "log appends are too slow for the election timeout; use a faster disk or raise election-timeout",
		"dir", d.cfg.Dir, "took", took, "election_timeout", d.cfg.ElectionTimeout)
}

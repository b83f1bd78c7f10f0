package datadir

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// SpaceConfig configures disk space monitoring. The zero value disables it. The limits are lowered
// on small volumes.
type SpaceConfig struct {
	// Threshold is the number of free bytes below which disk space is low. It stays low until free
	// space reaches twice the threshold. Below half the threshold, the disk counts as full until
	// free space reaches the threshold again.
	Threshold int64
	// Reserve is the size of a file that is deleted when free space falls to a quarter of the
	// threshold, to leave space for internal writes. The reserve does not count as free space.
	Reserve int64
	// Volume overrides the file system statistics if it is not nil.
	Volume func() (Volume, error)
}

func (s *SpaceConfig) volumeOf(dir string) (Volume, error) {
	if s.Volume != nil {
		return s.Volume()
	}
	return volumeOf(dir)
}

// SpaceLevel is the severity of a disk space shortage.
type SpaceLevel int32

// The space levels, in order of severity.
const (
	SpaceOK   SpaceLevel = iota
	SpaceLow             // the master rejects writes that add data
	SpaceFull            // the master rejects all client writes
)

// next returns the new level, given the current level s and the free space. It applies hysteresis.
func (s SpaceLevel) next(free, threshold int64) SpaceLevel {
	switch {
	case free < threshold/2:
		return SpaceFull
	case free < threshold:
		return max(s, SpaceLow)
	case free < 2*threshold:
		return min(s, SpaceLow)
	}
	return SpaceOK
}

// A bolt file never shrinks, so log retention may grow it to at most 1/boltShare of the volume.
const boltShare = 8

// spaceInterval is how often free space is checked. At 500 MB/s, less than half of the default
// threshold is written between two checks.
const spaceInterval = 250 * time.Millisecond

const (
	reserveFile  = "reserve"
	lowSpaceFile = "disk-low" // exists while disk space is low
	fullMarker   = "full"     // content of lowSpaceFile while the disk is full
)

// Space monitors free space in the data directory. Borrow may be called only from Run's callbacks.
// The other methods are safe for concurrent use.
type Space struct {
	cfg        SpaceConfig
	dir        string
	log        *slog.Logger
	adjustFree func(int64) int64 // may be nil

	level        atomic.Int32 // a SpaceLevel
	scarce       atomic.Bool  // free space is below twice the threshold
	canRetain    atomic.Bool  // there is enough free space for log retention
	maxBoltBytes atomic.Int64 // the volume size divided by boltShare
	available    atomic.Int64 // free bytes excluding the reserve; negative if the reserve does not fit
	reserved     atomic.Bool  // the reserve file exists
	unknown      atomic.Bool  // the last check failed
	volume       Volume       // result of the last check
	// Earliest time of the next attempt to create the reserve (clock.Mono).
	retryAt time.Duration
}

// OpenSpace performs the first free space check. It returns the monitor and the measured volume,
// which is zero if monitoring is disabled or the check failed.
func (s *Dir) OpenSpace() (*Space, Volume) {
	space := &Space{cfg: s.opts.Space, dir: s.opts.Dir, log: s.log, adjustFree: s.opts.AdjustFree}
	space.start()
	return space, space.volume
}

func (s *Space) start() {
	if s.cfg.Threshold == 0 {
		s.canRetain.Store(true)
		s.maxBoltBytes.Store(math.MaxInt64)
		return
	}
	if v, err := s.cfg.volumeOf(s.dir); err == nil { // refresh logs any error
		v.limitSpace(&s.cfg)
	}
	s.reserved.Store(s.reserveExists())
	s.level.Store(int32(s.loadLevel()))
	s.refresh()
}

// Run checks free space periodically until ctx is canceled. It calls the changed callback when the
// level changes, and the reclaim callback while space is scarce. A hung disk blocks only this
// goroutine.
func (s *Space) Run(ctx context.Context, changed, reclaim func()) {
	if s.cfg.Threshold == 0 {
		return
	}
	tick := time.NewTicker(spaceInterval)
	defer tick.Stop()
	for wake.Wait(ctx, tick.C) {
		if s.refresh() {
			changed()
		}
		if s.scarce.Load() {
			reclaim()
		}
	}
}

// refresh measures free space, updates the reserve and reports whether the level changed.
func (s *Space) refresh() (changed bool) {
	v, err := s.cfg.volumeOf(s.dir)
	if s.unknown.Swap(err != nil) != (err != nil) && err != nil {
		s.log.Warn("failed to determine free disk space", "err", err)
	}
	if err != nil {
		return false
	}
	if s.adjustFree != nil {
		v.Free = s.adjustFree(v.Free)
	}
	available := v.Free
	if !s.reserved.Load() {
		available -= s.cfg.Reserve
	}
	s.volume = v
	s.available.Store(available)
	free := min(available, v.inodeBytes(s.cfg.Threshold))
	s.scarce.Store(free < 2*s.cfg.Threshold)
	s.canRetain.Store(v.allowsRetention(free, s.cfg.Threshold))
	s.maxBoltBytes.Store(v.Size / boltShare)
	old := s.Level()
	now := old.next(free, s.cfg.Threshold)
	if now != old {
		s.level.Store(int32(now))
		s.logChange(old, now)
		s.saveLevel(now)
	}
	switch reserved := s.reserved.Load(); {
	case reserved && v.Free < s.cfg.Threshold/4:
		s.releaseReserve()
	case !reserved && now == SpaceOK:
		s.createReserve()
	}
	return now != old
}

func (s *Space) logChange(old, now SpaceLevel) {
	attrs := []any{"free", max(0, s.available.Load()), "mark", s.cfg.Threshold, "free_files", s.volume.FreeFiles}
	switch {
	case now == SpaceOK:
		s.log.Info("disk space has recovered", attrs...)
	case now == SpaceFull:
		s.log.Error("disk is almost full; all writes are rejected while the master or too many replicas are in this state", attrs...)
	case old == SpaceOK:
		s.log.Error("disk space is low; while the master or too many replicas are low on space, only writes that remove data are accepted", attrs...)
	default:
		s.log.Warn("disk is no longer almost full, but space is still low; writes that remove data are allowed again", attrs...)
	}
}

// saveLevel persists the level so that a restart does not reset the hysteresis.
func (s *Space) saveLevel(now SpaceLevel) {
	const owner = 0o600
	path := filepath.Join(s.dir, lowSpaceFile)
	var err error
	switch now {
	case SpaceOK:
		err = os.Remove(path)
	case SpaceLow:
		err = os.WriteFile(path, nil, owner)
	case SpaceFull:
		err = os.WriteFile(path, []byte(fullMarker), owner)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("failed to persist the disk space level", "err", err)
	}
}

func (s *Space) loadLevel() SpaceLevel {
	content, err := os.ReadFile(filepath.Join(s.dir, lowSpaceFile))
	switch {
	case err != nil:
		return SpaceOK
	case string(content) == fullMarker:
		return SpaceFull
	}
	return SpaceLow
}

// Level returns the current space level.
func (s *Space) Level() SpaceLevel { return SpaceLevel(s.level.Load()) }

// Threshold returns the effective low-space threshold in bytes.
func (s *Space) Threshold() int64 { return s.cfg.Threshold }

// Scarce reports whether free space is below twice the threshold.
func (s *Space) Scarce() bool { return s.scarce.Load() }

// Free returns the free bytes, excluding the reserve, and whether the reserve file exists.
func (s *Space) Free() (bytes int64, reserved bool) {
	return max(0, s.available.Load()), s.reserved.Load()
}

// maxSegments limits the number of retained log segments, each of which is an open file.
const maxSegments = 256

// AllowsRetention reports whether the retained history may grow while still leaving need bytes
// free.
func (s *Space) AllowsRetention(need int64) bool {
	dir := filepath.Join(s.dir, raftDir)
	return s.canRetain.Load() && s.Fits(need) && raftlog.Segments(dir) <= maxSegments && raftlog.BoltSize(dir) <= s.maxBoltBytes.Load()
}

// Fits reports whether the given number of bytes can be written, for example for a snapshot,
// without using up the space that the log needs.
func (s *Space) Fits(bytes int64) bool {
	return s.cfg.Threshold == 0 || s.unknown.Load() || s.available.Load()-bytes >= s.cfg.Threshold/2
}

func (s *Space) reserveExists() bool {
	const sector = 512 // unit of Stat_t.Blocks
	var st unix.Stat_t
	return s.cfg.Reserve > 0 && unix.Stat(s.reservePath(), &st) == nil && st.Size == s.cfg.Reserve && st.Blocks*sector >= s.cfg.Reserve
}

func (s *Space) reservePath() string { return filepath.Join(s.dir, reserveFile) }

const reserveRetry = time.Minute

func (s *Space) createReserve() {
	now := clock.Mono()
	if s.cfg.Reserve == 0 || now < s.retryAt {
		return
	}
	err := durable.Reserve(s.reservePath(), s.cfg.Reserve)
	if err == nil {
		s.reserved.Store(true)
		return
	}
	s.retryAt = now + reserveRetry
	_ = os.Remove(s.reservePath()) // remove any partial file
	s.log.Warn("failed to reserve disk space", "bytes", s.cfg.Reserve, "err", err)
}

func (s *Space) releaseReserve() {
	if err := os.Remove(s.reservePath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Error("failed to delete the file that reserves disk space", "err", err)
		return
	}
	s.reserved.Store(false)
	s.log.Error("disk is almost full; released the reserve so that log compaction, failover and membership changes remain possible",
		"free", s.volume.Free, "reserve", s.cfg.Reserve)
}

// Borrow reports whether there is space to write the given number of bytes for an operation that
// will reclaim space. It is more permissive than Fits and releases the reserve if necessary. The
// reserve is recreated once there is enough space.
func (s *Space) Borrow(bytes int64) bool {
	s.refresh()
	if s.Fits(bytes) {
		return true
	}
	if s.volume.Free-bytes >= s.cfg.Threshold/4 {
		return true
	}
	if !s.reserved.Load() || s.volume.Free+s.cfg.Reserve-bytes < s.cfg.Threshold/4 {
		return false
	}
	s.releaseReserve()
	return true
}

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
)

// SpaceConfig says when a disk counts as low. Zero values switch the watch off. On a small volume
// the marks are lower; see Volume.fit.
type SpaceConfig struct {
	// Mark is how many bytes must be free on the disk of the data directory. With less the disk is
	// low, until twice as much is free. With less than half the disk is full, until as much as the
	// mark is free.
	Mark int64
	// Reserve is the size of a file that is removed when only a quarter of the mark is free, so
	// that there is space for what the cluster itself must write. It does not count as free.
	Reserve int64
	// Volume returns what is free; nil asks the file system.
	Volume func() (Volume, error)
}

// volumeOf is the volume of a directory.
func (s *SpaceConfig) volumeOf(dir string) (Volume, error) {
	if s.Volume != nil {
		return s.Volume()
	}
	return volumeOf(dir)
}

// SpaceLevel is how little space there is.
type SpaceLevel int32

// The space levels, in order of severity.
const (
	SpaceOK   SpaceLevel = iota
	SpaceLow             // the master refuses writes that add data
	SpaceFull            // the master refuses all writes of clients
)

// next is the shortage when room bytes are left. A shortage ends with more space than it begins
// with.
func (s SpaceLevel) next(room, mark int64) SpaceLevel {
	switch {
	case room < mark/2:
		return SpaceFull
	case room < mark:
		return max(s, SpaceLow)
	case room < 2*mark:
		return min(s, SpaceLow)
	}
	return SpaceOK
}

// lastingShare of the volume is the most that a file may have for the past that never gets smaller.
const lastingShare = 8

// spaceEvery is how often free space is checked. At 500 MB/s less than half of the usual mark is
// written meanwhile.
const spaceEvery = 250 * time.Millisecond

// Names in the data directory.
const (
	reserveFile  = "reserve"
	shortageFile = "disk-low" // exists while the disk is low
	fullWord     = "full"     // its contents while the disk is full
)

// Space watches the free space on the disk of the data directory. short and fits are safe for
// concurrent use; the other methods are for one goroutine.
type Space struct {
	cfg        SpaceConfig
	dir        string
	log        *slog.Logger
	adjustFree func(int64) int64 // may be nil

	lack    atomic.Int32  // a shortage
	scarce  atomic.Bool   // there is less space than ends a shortage
	roomy   atomic.Bool   // there is so much space that some can be used for the past
	lasting atomic.Int64  // lastingShare of the volume, bytes
	beside  atomic.Int64  // free bytes without the reserve, whether it exists or not; below 0 if it would not fit
	have    atomic.Bool   // the reserve exists
	blind   atomic.Bool   // the last check failed
	volume  Volume        // at the last check
	notYet  time.Duration // clock.Mono before which the reserve is not tried again
}

// OpenSpace performs the first free space check. It returns the monitor and the measured volume,
// which is zero if monitoring is disabled or the check failed.
func (s *Dir) OpenSpace() (*Space, Volume) {
	space := &Space{cfg: s.cfg.Space, dir: s.cfg.Dir, log: s.log, adjustFree: s.cfg.AdjustFree}
	space.start()
	return space, space.volume
}

func (s *Space) start() {
	if s.cfg.Mark == 0 {
		s.roomy.Store(true)
		s.lasting.Store(math.MaxInt64)
		return
	}
	if v, err := s.cfg.volumeOf(s.dir); err == nil { // look logs an error
		v.fit(&s.cfg)
	}
	s.have.Store(s.found())
	s.lack.Store(int32(s.remembered()))
	s.look()
}

// Run checks until ctx ends. It calls changed after the shortage has changed, and relieve while
// space is scarce. A disk that hangs stops only this goroutine.
func (s *Space) Run(ctx context.Context, changed, relieve func()) {
	if s.cfg.Mark == 0 {
		return
	}
	tick := time.NewTicker(spaceEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if s.look() {
				changed()
			}
			if s.scarce.Load() {
				relieve()
			}
		}
	}
}

// look checks the free space, and makes or removes the reserve. It reports whether the shortage has
// changed.
func (s *Space) look() (changed bool) {
	v, err := s.cfg.volumeOf(s.dir)
	if s.blind.Swap(err != nil) != (err != nil) && err != nil {
		s.log.Warn("cannot find out how much of the disk is free", "err", err)
	}
	if err != nil {
		return false
	}
	if s.adjustFree != nil {
		v.Free = s.adjustFree(v.Free)
	}
	beside := v.Free
	if !s.have.Load() {
		beside -= s.cfg.Reserve
	}
	s.volume = v
	s.beside.Store(beside)
	room := min(beside, v.filesLeft(s.cfg.Mark))
	s.scarce.Store(room < 2*s.cfg.Mark)
	s.roomy.Store(v.roomy(room, s.cfg.Mark))
	s.lasting.Store(v.Size / lastingShare)
	old := s.Level()
	now := old.next(room, s.cfg.Mark)
	if now != old {
		s.lack.Store(int32(now))
		s.logChange(old, now)
		s.remember(now)
	}
	switch have := s.have.Load(); {
	case have && v.Free < s.cfg.Mark/4:
		s.release()
	case !have && now == SpaceOK:
		s.make()
	}
	return now != old
}

func (s *Space) logChange(old, now SpaceLevel) {
	facts := []any{"free", max(0, s.beside.Load()), "mark", s.cfg.Mark, "free_files", s.volume.FreeFiles}
	switch {
	case now == SpaceOK:
		s.log.Info("the disk has space again", facts...)
	case now == SpaceFull:
		s.log.Error("the disk is low, and almost full: the master refuses all writes while its own disk or too many others are almost full", facts...)
	case old == SpaceOK:
		s.log.Error("the disk is low: the master takes only writes that remove data while its own disk or too many others are low", facts...)
	default:
		s.log.Warn("the disk is low, but not almost full any more: the master takes writes that remove data", facts...)
	}
}

// remember stores the shortage for the next start: a restart does not end it.
func (s *Space) remember(now SpaceLevel) {
	const owner = 0o600
	path := filepath.Join(s.dir, shortageFile)
	var err error
	switch now {
	case SpaceOK:
		err = os.Remove(path)
	case SpaceLow:
		err = os.WriteFile(path, nil, owner)
	case SpaceFull:
		err = os.WriteFile(path, []byte(fullWord), owner)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("the state of the disk is not stored for the next start", "err", err)
	}
}

func (s *Space) remembered() SpaceLevel {
	word, err := os.ReadFile(filepath.Join(s.dir, shortageFile))
	switch {
	case err != nil:
		return SpaceOK
	case string(word) == fullWord:
		return SpaceFull
	}
	return SpaceLow
}

// Level returns the current space level.
func (s *Space) Level() SpaceLevel { return SpaceLevel(s.lack.Load()) }

// Threshold returns the effective low-space threshold in bytes.
func (s *Space) Threshold() int64 { return s.cfg.Mark }

// Scarce reports whether free space is below twice the threshold.
func (s *Space) Scarce() bool { return s.scarce.Load() }

// Free returns the free bytes, excluding the reserve, and whether the reserve file exists.
func (s *Space) Free() (bytes int64, reserved bool) { return max(0, s.beside.Load()), s.have.Load() }

// maxSegments limits the number of retained log segments, each of which is an open file.
const maxSegments = 256

// AllowsRetention reports whether the retained history may grow, given that another need bytes must
// still fit.
func (s *Space) AllowsRetention(need int64) bool {
	dir := filepath.Join(s.dir, raftDir)
	return s.roomy.Load() && s.Fits(need) && raftlog.Segments(dir) <= maxSegments && raftlog.BoltSize(dir) <= s.lasting.Load()
}

// Fits reports whether so many bytes, of a snapshot for instance, may be written without using up
// the space that the log needs.
func (s *Space) Fits(bytes int64) bool {
	return s.cfg.Mark == 0 || s.blind.Load() || s.beside.Load()-bytes >= s.cfg.Mark/2
}

// found reports whether the whole reserve exists.
func (s *Space) found() bool {
	const sector = 512 // what Blocks counts
	var st unix.Stat_t
	return s.cfg.Reserve > 0 && unix.Stat(s.reserve(), &st) == nil && st.Size == s.cfg.Reserve && st.Blocks*sector >= s.cfg.Reserve
}

func (s *Space) reserve() string { return filepath.Join(s.dir, reserveFile) }

// reserveRetry is the time between two attempts to make the reserve.
const reserveRetry = time.Minute

func (s *Space) make() {
	now := clock.Mono()
	if s.cfg.Reserve == 0 || now < s.notYet {
		return
	}
	err := durable.Reserve(s.reserve(), s.cfg.Reserve)
	if err == nil {
		s.have.Store(true)
		return
	}
	s.notYet = now + reserveRetry
	_ = os.Remove(s.reserve()) // what there is of it
	s.log.Warn("no space can be reserved on this disk", "bytes", s.cfg.Reserve, "err", err)
}

func (s *Space) release() {
	if err := os.Remove(s.reserve()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Error("the reserve cannot be removed", "err", err)
		return
	}
	s.have.Store(false)
	s.log.Error("the disk is almost full: the reserve is given up, so that the log can be cut and the cluster can still change its master and its members",
		"free", s.volume.Free, "reserve", s.cfg.Reserve)
}

// Borrow reports whether so many bytes may be written in order to make space. It allows more than
// fits does, and releases the reserve if that is necessary. The reserve is made again when there is
// space.
func (s *Space) Borrow(bytes int64) bool {
	s.look()
	if s.Fits(bytes) {
		return true
	}
	if s.volume.Free-bytes >= s.cfg.Mark/4 {
		return true
	}
	if !s.have.Load() || s.volume.Free+s.cfg.Reserve-bytes < s.cfg.Mark/4 {
		return false
	}
	s.release()
	return true
}

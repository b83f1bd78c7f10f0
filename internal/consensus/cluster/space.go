package cluster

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

// shortage is how little space there is.
type shortage int32

const (
	enough shortage = iota
	low             // the master refuses writes that add data
	full            // the master refuses all writes of clients
)

// next is the shortage when room bytes are left. A shortage ends with more space than it begins
// with.
func (s shortage) next(room, mark int64) shortage {
	switch {
	case room < mark/2:
		return full
	case room < mark:
		return max(s, low)
	case room < 2*mark:
		return min(s, low)
	}
	return enough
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

// space watches the free space on the disk of the data directory. short and fits are safe for
// concurrent use; the other methods are for one goroutine.
type space struct {
	cfg   SpaceConfig
	dir   string
	log   *slog.Logger
	hooks *hooks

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

// openSpace checks for the first time, and makes the limits of the log fit the volume.
func openSpace(h *host) *space {
	s := &space{cfg: h.cfg.Space, dir: h.cfg.Dir, log: h.log, hooks: &h.hooks}
	if s.cfg.Mark == 0 {
		s.roomy.Store(true)
		s.lasting.Store(math.MaxInt64)
		return s
	}
	if v, err := s.cfg.volumeOf(s.dir); err == nil { // look logs an error
		v.fit(&s.cfg, &h.cfg.Log)
	}
	s.have.Store(s.found())
	s.lack.Store(int32(s.remembered()))
	s.look()
	return s
}

// run checks until ctx ends. It calls changed after the shortage has changed, and relieve while
// space is scarce. A disk that hangs stops only this goroutine.
func (s *space) run(ctx context.Context, changed, relieve func()) {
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
func (s *space) look() (changed bool) {
	v, err := s.cfg.volumeOf(s.dir)
	if s.blind.Swap(err != nil) != (err != nil) && err != nil {
		s.log.Warn("cannot find out how much of the disk is free", "err", err)
	}
	if err != nil {
		return false
	}
	v.Free = s.hooks.free(v.Free)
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
	old := s.short()
	now := old.next(room, s.cfg.Mark)
	if now != old {
		s.lack.Store(int32(now))
		s.logChange(old, now)
		s.remember(now)
	}
	switch have := s.have.Load(); {
	case have && v.Free < s.cfg.Mark/4:
		s.release()
	case !have && now == enough:
		s.make()
	}
	return now != old
}

func (s *space) logChange(old, now shortage) {
	facts := []any{"free", max(0, s.beside.Load()), "mark", s.cfg.Mark, "free_files", s.volume.FreeFiles}
	switch {
	case now == enough:
		s.log.Info("the disk has space again", facts...)
	case now == full:
		s.log.Error("the disk is low, and almost full: the master refuses all writes while its own disk or too many others are almost full", facts...)
	case old == enough:
		s.log.Error("the disk is low: the master takes only writes that remove data while its own disk or too many others are low", facts...)
	default:
		s.log.Warn("the disk is low, but not almost full any more: the master takes writes that remove data", facts...)
	}
}

// remember stores the shortage for the next start: a restart does not end it.
func (s *space) remember(now shortage) {
	const owner = 0o600
	path := filepath.Join(s.dir, shortageFile)
	var err error
	switch now {
	case enough:
		err = os.Remove(path)
	case low:
		err = os.WriteFile(path, nil, owner)
	case full:
		err = os.WriteFile(path, []byte(fullWord), owner)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("the state of the disk is not stored for the next start", "err", err)
	}
}

func (s *space) remembered() shortage {
	word, err := os.ReadFile(filepath.Join(s.dir, shortageFile))
	switch {
	case err != nil:
		return enough
	case string(word) == fullWord:
		return full
	}
	return low
}

func (s *space) short() shortage { return shortage(s.lack.Load()) }

// fits reports whether so many bytes, of a snapshot for instance, may be written without using up
// the space that the log needs.
func (s *space) fits(bytes int64) bool {
	return s.cfg.Mark == 0 || s.blind.Load() || s.beside.Load()-bytes >= s.cfg.Mark/2
}

// found reports whether the whole reserve exists.
func (s *space) found() bool {
	const sector = 512 // what Blocks counts
	var st unix.Stat_t
	return s.cfg.Reserve > 0 && unix.Stat(s.reserve(), &st) == nil && st.Size == s.cfg.Reserve && st.Blocks*sector >= s.cfg.Reserve
}

func (s *space) reserve() string { return filepath.Join(s.dir, reserveFile) }

// reserveRetry is the time between two attempts to make the reserve.
const reserveRetry = time.Minute

func (s *space) make() {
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

func (s *space) release() {
	if err := os.Remove(s.reserve()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Error("the reserve cannot be removed", "err", err)
		return
	}
	s.have.Store(false)
	s.log.Error("the disk is almost full: the reserve is given up, so that the log can be cut and the cluster can still change its master and its members",
		"free", s.volume.Free, "reserve", s.cfg.Reserve)
}

// lend reports whether so many bytes may be written in order to make space. It allows more than
// fits does, and releases the reserve if that is necessary. The reserve is made again when there is
// space.
func (s *space) lend(bytes int64) bool {
	s.look()
	if s.fits(bytes) {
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

package datadir

import "testing"

// The space threshold and the log limits are lowered on volumes smaller than 4 GiB.
func TestLimitsFitTheVolume(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct{ size, threshold, reserve, log, trail int64 }{
		{0, 256, 128, 512, 128}, // unknown size
		{256, 64, 32, 32, 8},
		{800, 100, 50, 100, 25},
		{4 << 10, 256, 128, 512, 128},
		{1 << 20, 256, 128, 512, 128},
	} {
		s, v := SpaceConfig{Threshold: 256 * mib, Reserve: 128 * mib}, Volume{Size: tt.size * mib}
		v.limitSpace(&s)
		snapshot, trailing := v.LimitLog(512*mib, 128*mib)
		if s.Threshold != tt.threshold*mib || s.Reserve != tt.reserve*mib || snapshot != tt.log*mib || trailing != tt.trail*mib {
			t.Errorf("%d MiB: threshold %d, reserve %d, log %d, trailing %d", tt.size, s.Threshold/mib, s.Reserve/mib, snapshot/mib, trailing/mib)
		}
	}
}

// Log retention continues on a large volume that is more than 75% full.
func TestRetentionLeavesHeadroom(t *testing.T) {
	const gib = 1 << 30
	for _, tt := range []struct {
		size, free, threshold int64
		want                  bool
	}{
		{250 * gib, 50 * gib, gib / 4, true},
		{250 * gib, 15 * gib, gib / 4, false},
		{20 * gib, 6 * gib, gib / 4, true},
		{20 * gib, 4 * gib, gib / 4, false},
		{2 * gib, gib * 3 / 4, gib / 4, false},
	} {
		if v := (Volume{Size: tt.size}); v.allowsRetention(tt.free, tt.threshold) != tt.want {
			t.Errorf("%d of %d GiB free: allowsRetention = %v", tt.free/gib, tt.size/gib, !tt.want)
		}
	}
}

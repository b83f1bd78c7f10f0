package logstore

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft-wal/segment"
)

// A write that has lost its last sector is torn, even if the entry's remaining bytes end in a word
// that starts like a commit frame.
func TestEntryDataIsNotMistakenForCommitFrame(t *testing.T) {
	for word, want := range map[[frameAlign]byte]bool{
		{segment.FrameCommit, '1', '3', '5', 4, 3, 2, 1}: true, // a string of three bytes
		{segment.FrameCommit, 0, 0, 0, 4, 3, 2, 1}:       false,
	} {
		data := append(bytes.Repeat([]byte("x"), sectorSize-frameAlign), word[:]...)
		data = append(data, make([]byte, sectorSize)...)
		if got := isTorn(data, walHeader, sectorSize); got != want {
			t.Errorf("write ending in %x: torn is %t, want %t", word, got, want)
		}
	}
}

package peerconn

import (
	"bytes"
	"testing"
)

// Frames survive a round trip. Empty and oversized frames are rejected.
func TestFramesAreBounded(t *testing.T) {
	var b bytes.Buffer
	if err := writeFrame(&b, []byte("body")); err != nil {
		t.Fatal(err)
	}
	got, err := readFrame(&b, make([]byte, MaxFrame))
	if err != nil || string(got) != "body" {
		t.Errorf("got %q, %v", got, err)
	}
	if err := writeFrame(&b, make([]byte, MaxFrame+1)); err == nil {
		t.Error("a frame over the limit was written")
	}
	if _, err := readFrame(bytes.NewReader([]byte{0xff, 0xff, 1, 2}), make([]byte, MaxFrame)); err == nil {
		t.Error("a frame over the limit was read")
	}
	if _, err := readFrame(bytes.NewReader([]byte{0, 0}), make([]byte, MaxFrame)); err == nil {
		t.Error("an empty frame was read")
	}
}

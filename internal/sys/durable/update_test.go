package durable_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// The error says which directory must be writable, as the files of a deployment often are not.
func TestRewriteNeedsAWritableDirectory(t *testing.T) {
	const file = "/sys/kernel/uevent_seqnum" // nobody can make files there
	err := durable.UpdateFile(file, func([]byte) []byte { return nil })
	if err == nil || !strings.Contains(err.Error(), "allowed to write into the directory /sys/kernel: ") {
		t.Errorf("got %v", err)
	}
}

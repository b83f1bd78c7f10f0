package durable_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// The error names the directory that must be writable, because config directories often are not.
func TestUpdateFileNeedsWritableDirectory(t *testing.T) {
	const file = "/sys/kernel/uevent_seqnum" // not even root can create files there
	err := durable.UpdateFile(file, func([]byte) []byte { return nil })
	if err == nil || !strings.Contains(err.Error(), "write access to directory /sys/kernel: ") {
		t.Errorf("got %v", err)
	}
}

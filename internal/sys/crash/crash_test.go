package crash_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/crash"
)

// Both runtime errors and explicit panics are attributed to the line that caused them.
func TestLocationOfPanic(t *testing.T) {
	var none map[string]int
	list, zero := make([]int, len(none)), len(none)
	for name, fn := range map[string]func(){
		"index":    func() { list[zero]++ },
		"nil map":  func() { none["a"] = 1 },
		"division": func() { zero /= len(list) },
		"panic":    func() { panic(errors.New("secret")) },
	} {
		location := ""
		func() {
			defer func() {
				if recover() != nil {
					location = crash.Location()
				}
			}()
			fn()
		}()
		if !strings.HasPrefix(location, "github.com/holdfast/holdfast/internal/sys/crash_test.TestLocationOfPanic.") ||
			!strings.Contains(location, "crash_test.go:") || strings.Contains(location, "secret") {
			t.Errorf("%s: %q", name, location)
		}
	}
	if location := crash.Location(); location != "unknown" {
		t.Errorf("without a panic: %q", location)
	}
}

package crash_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/crash"
)

// The place is the line that panicked, whether the runtime has found the mistake or the code.
func TestPlaceIsWhereItPanicked(t *testing.T) {
	var none map[string]int
	list, zero := make([]int, len(none)), len(none)
	for name, fn := range map[string]func(){
		"index":    func() { list[zero]++ },
		"nil map":  func() { none["a"] = 1 },
		"division": func() { zero /= len(list) },
		"panic":    func() { panic(errors.New("secret")) },
	} {
		place := ""
		func() {
			defer func() {
				if recover() != nil {
					place = crash.Place()
				}
			}()
			fn()
		}()
		if !strings.HasPrefix(place, "github.com/holdfast/holdfast/internal/sys/crash_test.TestPlaceIsWhereItPanicked.") ||
			!strings.Contains(place, "crash_test.go:") || strings.Contains(place, "secret") {
			t.Errorf("%s: %q", name, place)
		}
	}
	if place := crash.Place(); place != "unknown" {
		t.Errorf("without a panic: %q", place)
	}
}

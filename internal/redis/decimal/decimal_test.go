package decimal_test

import (
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/testkit"
)

// Parse accepts exactly the strings that strconv.FormatInt produces.
func TestParseAcceptsOnlyCanonicalForm(t *testing.T) {
	inputs := []string{
		"", "-", "0", "-0", "00", "01", "-01", "+1", " 1", "1 ", "1_0", "0x1", "1.0", "-1", "1a", "--1",
		"9223372036854775807", "9223372036854775808", "-9223372036854775808", "-9223372036854775809",
		"9999999999999999999", "18446744073709551617", "99999999999999999999",
	}
	rnd := testkit.Rand(t)
	for range 1000 {
		inputs = append(inputs, strconv.FormatInt(int64(rnd.Uint64()>>rnd.UintN(64)), 10))
	}
	for _, text := range inputs {
		want, err := strconv.ParseInt(text, 10, 64)
		exact := err == nil && strconv.FormatInt(want, 10) == text
		if !exact {
			want = 0
		}
		if n, ok := decimal.Parse(text); n != want || ok != exact {
			t.Errorf("%q: got %d, %v, want %d, %v", text, n, ok, want, exact)
		}
		if n, ok := decimal.Parse([]byte(text)); n != want || ok != exact {
			t.Errorf("bytes %q: got %d, %v, want %d, %v", text, n, ok, want, exact)
		}
	}
}

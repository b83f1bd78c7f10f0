package lua_test

import (
	"math"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/lua"
)

func TestFormatNumberMatchesC(t *testing.T) {
	for n, want := range map[float64]string{
		0: "0", math.Copysign(0, -1): "-0", 7: "7", -42: "-42", 99: "99", 100: "100", 0.1 + 0.2: "0.3",
		1795226647.4741: "1795226647.4741", 1 << 53: "9.007199254741e+15", 99999999999999: "99999999999999",
		1e14: "1e+14", 1e15: "1e+15", 1e100: "1e+100", 1e-5: "1e-05", 0.0001: "0.0001", 5e-324: "4.9406564584125e-324",
		math.Inf(1): "inf", math.Inf(-1): "-inf", 12345678901234567890: "1.2345678901235e+19", -2.5: "-2.5",
	} {
		if got := lua.FormatNumber(n); got != want {
			t.Errorf("FormatNumber(%v) = %q, want %q", n, got, want)
		}
	}
	if got := lua.FormatNumber(math.NaN()); got != "-nan" {
		t.Errorf("FormatNumber(NaN) = %q, want -nan", got)
	}
	if got := string(lua.AppendNumber([]byte("x"), 0.1, 17)); got != "x0.10000000000000001" {
		t.Errorf("AppendNumber(x, 0.1, 17) = %q", got)
	}
}

// A string is a number only if strtod would consume all of it.
func TestParseNumber(t *testing.T) {
	for text, want := range map[string]string{
		"10": "10", "0x10": "16", "  12  ": "12", "1e1": "10", "-5": "-5", "+5": "5", ".5": "0.5", "5.": "5", "0x1p4": "16",
		"0X.8": "0.5", "-0x10": "-16", "inf": "inf", "-Infinity": "-inf", "nan": "-nan", "NaN(x_1)": "-nan", "1\x00z": "1",
		"1e400": "inf", "1e-400": "0", "123456789012345678": "1.2345678901235e+17", "\t7\n": "7", "007": "7",

		"": "", "0x": "", "1 2": "", "1_000": "", "abc": "", "e5": "", "1e": "", "1e+": "", "0x1p": "", ".": "", "--1": "",
		"- 1": "", "infinite": "", "nan(": "", "nan(-)": "", "1.2.3": "", "0b1": "", "\x001": "", "5 x": "",
	} {
		n, ok := lua.ParseNumber(text)
		if got := lua.FormatNumber(n); ok != (want != "") || ok && got != want {
			t.Errorf("ParseNumber(%q) = %v, %v, want %q", text, got, ok, want)
		}
	}
}

func TestScanNumberReturnsPrefixLength(t *testing.T) {
	for text, want := range map[string]int{
		"1,2": 1, "-1.5e3]": 6, "1e]": 1, "0x]": 1, "0xfg": 3, "infinite": 3, " 1 ": 2, "-]": 0, "": 0, "nan(a]": 3,
	} {
		if _, got := lua.ScanNumber(text); got != want {
			t.Errorf("ScanNumber(%q) consumed %d bytes, want %d", text, got, want)
		}
	}
}

func TestIntegerConversionMatchesAMD64(t *testing.T) {
	for _, c := range []struct {
		n        float64
		integer  int64
		unsigned uint64
	}{
		{3.99, 3, 3},
		{-3.99, -3, math.MaxUint64 - 2},
		{1 << 63, math.MinInt64, 1 << 63},
		{1 << 64, math.MinInt64, 0},
		{-1 << 63, math.MinInt64, 1 << 63},
		{math.Inf(1), math.MinInt64, 0},
		{math.Inf(-1), math.MinInt64, 1 << 63},
		{math.NaN(), math.MinInt64, 1 << 63},
		{0x1.8p63, math.MinInt64, 3 << 62},
	} {
		if got := lua.Integer(c.n); got != c.integer {
			t.Errorf("Integer(%v) = %d, want %d", c.n, got, c.integer)
		}
		if got := lua.Unsigned(c.n); got != c.unsigned {
			t.Errorf("Unsigned(%v) = %d, want %d", c.n, got, c.unsigned)
		}
	}
}

// Every parsed number survives a round trip through formatting with 17 digits.
func FuzzNumbers(f *testing.F) {
	for _, text := range []string{"1", "0x1.8p-1", " inf", "-.5e-3", "nan(1)"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, ok := lua.ParseNumber(text)
		if !ok || math.IsNaN(n) {
			return
		}
		again, ok := lua.ParseNumber(string(lua.AppendNumber(nil, n, 17)))
		if !ok || again != n {
			t.Errorf("%q parses as %v, but as %v after a round trip", text, strconv.Quote(lua.FormatNumber(n)), again)
		}
	})
}

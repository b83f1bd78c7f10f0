package sessions

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
)

// values derives keys and values from a session's ID and version, so that the keys and values do
// not have to be stored. It is immutable.
type values struct {
	seed   uint64
	filler []byte
}

// band is a range of value sizes and the percentage of values in that range.
type band struct {
	percent  int
	from, to int // size range in bytes
}

// bands is the size distribution of the session data that common libraries write. Sizes are
// log-uniform within a band.
var bands = [...]band{{10, 150, 250}, {40, 250, 700}, {35, 700, 2000}, {12, 2000, 4000}, {3, 4000, 8000}}

const (
	fillerBytes = 64 << 10
	maxValue    = 8000
)

func newValues(seed uint64) *values {
	v := &values{seed: seed, filler: make([]byte, fillerBytes)}
	random := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // must be reproducible
	for i := range v.filler {
		v.filler[i] = byte(random.Uint32())
	}
	return v
}

// mix hashes parts with the splitmix64 finalizer.
func mix(parts ...uint64) uint64 {
	var x uint64
	for _, p := range parts {
		x += p + 0x9e3779b97f4a7c15
		x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
		x = (x ^ x>>27) * 0x94d049bb133111eb
		x ^= x >> 31
	}
	return x
}

// keyStyles are the key formats of common libraries: a prefix followed by a random ID of the given
// length.
var keyStyles = [...]struct {
	prefix string
	length int
}{{"sess:", 32}, {"PHPREDIS_SESSION:", 26}, {"spring:session:sessions:", 36}, {"2::", 64}}

func (v *values) key(id int) string {
	style := keyStyles[id%len(keyStyles)]
	b := make([]byte, 0, len(style.prefix)+style.length+16)
	b = append(b, style.prefix...)
	for i := uint64(0); len(b) < len(style.prefix)+style.length; i++ {
		b = fmt.Appendf(b, "%016x", mix(v.seed, uint64(id), i))
	}
	return string(b[:len(style.prefix)+style.length])
}

// size returns the size in bytes of session id at the given version.
func (v *values) size(id, version int) int {
	x := mix(v.seed, uint64(id), uint64(version), 1)
	fraction := float64(x>>11) / (1 << 53)
	percent := int(mix(x) % 100)
	for _, b := range bands {
		if percent < b.percent {
			return int(float64(b.from) * math.Pow(float64(b.to)/float64(b.from), fraction))
		}
		percent -= b.percent
	}
	return maxValue
}

// value returns the data for the given version of a session: a header line that identifies the
// version, followed by pseudorandom filler.
func (v *values) value(id, version int) string {
	b := appendHeader(make([]byte, 0, maxValue), id, version)
	return string(append(b, v.rest(id, version, len(b))...))
}

func appendHeader(b []byte, id, version int) []byte {
	b = append(b, "session "...)
	b = strconv.AppendInt(b, int64(id), 10)
	b = append(b, " version "...)
	b = strconv.AppendInt(b, int64(version), 10)
	return append(b, '\n')
}

// rest returns the filler that follows a header of the given length.
func (v *values) rest(id, version, header int) []byte {
	size := v.size(id, version)
	from := mix(v.seed, uint64(id), uint64(version), 2) % uint64(len(v.filler)-maxValue)
	return v.filler[from : from+uint64(size-header)]
}

// matches reports whether text is exactly the value of session id at the given version.
func (v *values) matches(text []byte, id, version int) bool {
	var buf [64]byte
	header := appendHeader(buf[:0], id, version)
	rest, ok := bytes.CutPrefix(text, header)
	return ok && bytes.Equal(rest, v.rest(id, version, len(header)))
}

// describe identifies an unexpected value for use in a failure message.
func (v *values) describe(text []byte) string {
	var id, version int
	line, _, _ := bytes.Cut(text, []byte("\n"))
	if _, err := fmt.Sscanf(string(line), "session %d version %d", &id, &version); err != nil {
		return fmt.Sprintf("%d unrecognized bytes", len(text))
	}
	if !v.matches(text, id, version) {
		return fmt.Sprintf("a corrupt version %d of session %d", version, id)
	}
	return fmt.Sprintf("version %d of session %d", version, id)
}

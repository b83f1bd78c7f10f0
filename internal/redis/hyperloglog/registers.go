package hyperloglog

import "math"

const (
	registerBits = 6
	maxRank      = 64 - indexBits + 1
)

// Union is the union of several sketches. The zero value is empty.
type Union struct {
	ranks [count]uint8 // highest rank per register
	dense bool         // at least one sketch is dense
}

// Add merges a sketch into the union.
func (u *Union) Add(s *Sketch) error {
	r := &u.ranks
	if s.Dense() {
		for i := range r {
			r[i] = max(r[i], registerAt(s.data[headerSize:], i))
		}
		u.dense = true
		return nil
	}
	i := 0
	for at := headerSize; at < len(s.data); {
		run, err := s.runAt(at)
		if err != nil || i+run.length > count {
			return ErrCorrupt
		}
		if run.rank > 0 {
			for j := range r[i : i+run.length] {
				r[i+j] = max(r[i+j], run.rank)
			}
		}
		i += run.length
		at += run.size
	}
	if i != count {
		return ErrCorrupt
	}
	return nil
}

func registerAt(b []byte, i int) uint8 {
	at, shift := i*registerBits/8, i*registerBits%8
	v := uint(b[at]) >> shift
	if shift > 8-registerBits {
		v |= uint(b[at+1]) << (8 - shift)
	}
	return uint8(v & (1<<registerBits - 1))
}

func setRegister(b []byte, i int, rank uint8) {
	at, shift := i*registerBits/8, i*registerBits%8
	mask, v := uint(1<<registerBits-1)<<shift, uint(rank)<<shift
	b[at] = b[at]&^byte(mask) | byte(v)
	if shift > 8-registerBits {
		b[at+1] = b[at+1]&^byte(mask>>8) | byte(v>>8)
	}
}

// Estimate returns the approximate number of distinct elements, using algorithm 6 of Otmar Ertl,
// "New cardinality estimation algorithms for HyperLogLog sketches" (2017). The explicit conversions
// prevent fused operations, so the result is bit-identical on all architectures.
func (u *Union) Estimate() uint64 {
	const alpha = 0.721347520444481703680 // 1 / (2 ln 2)
	var ranks [1 << registerBits]int      // number of registers per rank
	for _, rank := range u.ranks {
		ranks[rank]++
	}
	z := float64(count * tau(float64(count-ranks[maxRank])/count))
	for rank := maxRank - 1; rank >= 1; rank-- {
		z = float64((z + float64(ranks[rank])) * 0.5)
	}
	z += float64(count * sigma(float64(ranks[0])/count))
	n := math.Round(alpha * count * count / z)
	if n >= 1<<64 { // only a crafted sketch overflows; converting n would be architecture-dependent
		return 1 << 63 // same result as Redis
	}
	return uint64(n)
}

func tau(x float64) float64 {
	if x == 0 || x == 1 {
		return 0
	}
	z, y := 1-x, 1.0
	for before := math.Inf(1); z != before; {
		x, before = math.Sqrt(x), z
		y *= 0.5
		z -= float64(float64((1-x)*(1-x)) * y)
	}
	return z / 3
}

func sigma(x float64) float64 {
	if x == 1 {
		return math.Inf(1)
	}
	z, y := x, 1.0
	for before := math.Inf(1); z != before; {
		x, before = float64(x*x), z
		z += float64(x * y)
		y += y
	}
	return z
}

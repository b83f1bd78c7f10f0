package geohash

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"testing"
)

// points returns a deterministic sequence of n random positions.
func points(n int) []Point {
	rnd := rand.New(rand.NewPCG(1, 2))
	list := make([]Point, n)
	for i := range list {
		list[i] = Point{Lon: rnd.Float64()*2*maxLon - maxLon, Lat: rnd.Float64()*2*maxLat - maxLat}
	}
	return list
}

// Decoding a code returns the original position, to within the size of a cell.
func TestEncodeDecodeRoundTrip(t *testing.T) {
	for _, p := range append(points(10_000), Point{}, Point{maxLon, maxLat}, Point{-maxLon, -maxLat}) {
		if d := Distance(p, Decode(Encode(p))); d > 0.5 {
			t.Fatalf("%v is off by %v m after a round trip", p, d)
		}
	}
	// The example from redis.io/commands/geohash.
	palermo := Point{13.361389, 38.115556}
	if text := string(Text(Decode(Encode(palermo)))); text != "sqc8b49rny0" {
		t.Errorf("the geohash of Palermo is %s", text)
	}
	if d := Distance(Decode(Encode(palermo)), Decode(Encode(Point{15.087269, 37.502669}))); math.Round(d*1e4) != 1662741516 {
		t.Errorf("the distance from Palermo to Catania is %v m", d)
	}
}

// Results are bit-identical on all architectures. The expected checksum was computed on amd64.
func TestResultsAreBitIdentical(t *testing.T) {
	sum := fnv.New64a()
	add := func(n uint64) { _ = binary.Write(sum, binary.LittleEndian, n) }
	list := points(10_000)
	for i, p := range list {
		code := Encode(p)
		q := Decode(code)
		add(code)
		add(math.Float64bits(q.Lon))
		add(math.Float64bits(q.Lat))
		add(math.Float64bits(Distance(p, list[(i+1)%len(list)])))
		area := Area{Center: p, Radius: math.Pow(2, float64(i%25))}
		for _, r := range area.Ranges() {
			add(r.From)
		}
	}
	if got := sum.Sum64(); got != 0xd1960b08ed2d3405 {
		t.Errorf("unexpected checksum %#x", got)
	}
}

// Every position inside an area has a code within one of the area's ranges.
func TestRangesCoverArea(t *testing.T) {
	rnd := rand.New(rand.NewPCG(5, 6))
	for _, center := range points(2_000) {
		center.Lat *= 0.8
		a := Area{Center: center, Radius: math.Pow(2, rnd.Float64()*20)}
		if rnd.IntN(2) == 0 {
			a = Area{Center: center, Width: a.Radius, Height: a.Radius * rnd.Float64(), Box: true}
		}
		b := a.bounds()
		for range 20 {
			p := Point{b.west + rnd.Float64()*(b.east-b.west), b.south + rnd.Float64()*(b.north-b.south)}
			if _, inside := a.Distance(p); !inside || !p.Valid() {
				continue
			}
			code, found := Encode(p), false
			for _, r := range a.Ranges() {
				found = found || r.From <= code && code < r.To
			}
			if !found {
				t.Fatalf("%v is inside %+v but outside its ranges %v", p, a, a.Ranges())
			}
		}
	}
}

func BenchmarkDistance(b *testing.B) {
	list := points(1024)
	for i := 0; b.Loop(); i++ {
		Distance(list[i&1023], list[(i+1)&1023])
	}
}

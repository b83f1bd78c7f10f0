// Package geohash encodes geographic positions as integers that preserve locality. It also measures
// distances and computes the code ranges that cover an area. Its results match Redis's and are
// bit-identical on all architectures.
package geohash

import (
	"math"

	"github.com/holdfast/holdfast/internal/sys/detmath"
)

// Point is a position in degrees.
type Point struct{ Lon, Lat float64 }

// Limits on encodable positions. The latitude limit is that of the Mercator projection (EPSG:3857).
const (
	maxLon = 180.0
	maxLat = 85.05112878
)

// A code interleaves the bits of the longitude and the latitude.
const (
	steps  = 26             // bits per coordinate
	radius = 6372797.560856 // earth radius in meters
)

// Valid reports whether the position can be encoded.
func (p Point) Valid() bool {
	return p.Lon >= -maxLon && p.Lon <= maxLon && p.Lat >= -maxLat && p.Lat <= maxLat
}

// Encode returns the code for a valid position. The code identifies a cell whose sides are at most
// 0.6 meters long.
func Encode(p Point) uint64 {
	c := cellOf(p, steps, maxLat)
	return interleave(c.x, c.y)
}

// Decode returns the center of the cell identified by code. Even an invalid code decodes to some
// position.
func Decode(code uint64) Point {
	x, y := split(code)
	west, east := edges(x, steps, maxLon)
	south, north := edges(y, steps, maxLat)
	return Point{Lon: clamp((west+east)/2, maxLon), Lat: clamp((south+north)/2, maxLat)}
}

func clamp(angle, limit float64) float64 { return min(max(angle, -limit), limit) }

// Text returns the standard 11-character geohash of p, as used by geohash.org.
func Text(p Point) []byte {
	const alphabet = "0123456789bcdefghjkmnpqrstuvwxyz"
	c := cellOf(p, steps, 90)
	code := interleave(c.x, c.y)
	text := make([]byte, 0, 11)
	for shift := 2*steps - 5; shift >= 0; shift -= 5 {
		text = append(text, alphabet[code>>shift&31])
	}
	return append(text, alphabet[0]) // the 52 bits fill only 10 characters, so pad the 11th
}

// cell is a position in a grid with 2^step columns and as many rows, numbered from the southwest
// corner.
type cell struct {
	x, y uint32
	step int
}

// cellOf returns the cell that contains p, in a grid that spans the latitudes [-lat, lat].
func cellOf(p Point, step int, lat float64) cell {
	size := float64(uint64(1) << step)
	return cell{
		x:    uint32((p.Lon + maxLon) / (2 * maxLon) * size),
		y:    uint32((p.Lat + lat) / (2 * lat) * size),
		step: step,
	}
}

// edges returns the bounding angles of column or row i, in a grid that spans [-limit, limit].
func edges(i uint32, step int, limit float64) (low, high float64) {
	size := float64(uint64(1) << step)
	// The explicit conversions prevent fused multiply-add, which would change the rounding.
	low = float64(float64(i)/size*(2*limit)) - limit
	high = float64(float64(i+1)/size*(2*limit)) - limit
	return low, high
}

// interleave interleaves the bits of x and y, with x in the more significant position.
func interleave(x, y uint32) uint64 { return spread(x)<<1 | spread(y) }

// split is the inverse of interleave.
func split(code uint64) (x, y uint32) { return gather(code >> 1), gather(code) }

// spread inserts a zero bit above each bit of n.
func spread(n uint32) uint64 {
	w := uint64(n)
	w = (w | w<<16) & 0x0000ffff0000ffff
	w = (w | w<<8) & 0x00ff00ff00ff00ff
	w = (w | w<<4) & 0x0f0f0f0f0f0f0f0f
	w = (w | w<<2) & 0x3333333333333333
	return (w | w<<1) & 0x5555555555555555
}

// gather extracts the even-numbered bits of w.
func gather(w uint64) uint32 {
	w &= 0x5555555555555555
	w = (w | w>>1) & 0x3333333333333333
	w = (w | w>>2) & 0x0f0f0f0f0f0f0f0f
	w = (w | w>>4) & 0x00ff00ff00ff00ff
	w = (w | w>>8) & 0x0000ffff0000ffff
	return uint32(w | w>>16)
}

// Distance returns the great-circle distance between a and b in meters, using the haversine
// formula.
func Distance(a, b Point) float64 {
	latA, latB := radians(a.Lat), radians(b.Lat)
	u := detmath.Sin((latB - latA) / 2)
	v := detmath.Sin((radians(b.Lon) - radians(a.Lon)) / 2)
	h := float64(u*u) + float64(detmath.Cos(latA)*detmath.Cos(latB)*v*v)
	return 2 * radius * detmath.Asin(min(math.Sqrt(h), 1))
}

const degree = math.Pi / 180 // one degree in radians

func radians(degrees float64) float64 { return float64(degrees * degree) }

func degrees(radians float64) float64 { return radians / degree }

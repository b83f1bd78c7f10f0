// Package geohash encodes positions on the earth as numbers whose neighbours lie near each other,
// measures distances, and finds the numbers that an area can contain. Its results are those of
// Redis, and have the same bits on every processor.
package geohash

import (
	"math"

	"github.com/holdfast/holdfast/internal/sys/detmath"
)

// Point is a position in degrees.
type Point struct{ Lon, Lat float64 }

// Limits of positions that can be encoded. The latitudes are those of the Mercator projection
// (EPSG:3857).
const (
	maxLon = 180.0
	maxLat = 85.05112878
)

// The codes consist of one bit for the longitude and one for the latitude in turn.
const (
	steps  = 26             // bits for each of the two
	radius = 6372797.560856 // of the earth, metres
)

// Valid reports whether the position can be encoded.
func (p Point) Valid() bool {
	return p.Lon >= -maxLon && p.Lon <= maxLon && p.Lat >= -maxLat && p.Lat <= maxLat
}

// Encode returns the code of a valid position. It identifies a cell of at most 0.6 m by 0.6 m.
func Encode(p Point) uint64 {
	c := cellOf(p, steps, maxLat)
	return interleave(c.x, c.y)
}

// Decode returns the middle of the cell of a code. Numbers that are no codes have some position,
// too.
func Decode(code uint64) Point {
	x, y := split(code)
	west, east := edges(x, steps, maxLon)
	south, north := edges(y, steps, maxLat)
	return Point{Lon: clamp((west+east)/2, maxLon), Lat: clamp((south+north)/2, maxLat)}
}

func clamp(angle, most float64) float64 { return min(max(angle, -most), most) }

// Text returns the usual geohash of a position, as on geohash.org, in 11 characters.
func Text(p Point) []byte {
	const alphabet = "0123456789bcdefghjkmnpqrstuvwxyz"
	c := cellOf(p, steps, 90)
	code := interleave(c.x, c.y)
	text := make([]byte, 0, 11)
	for shift := 2*steps - 5; shift >= 0; shift -= 5 {
		text = append(text, alphabet[code>>shift&31])
	}
	return append(text, alphabet[0]) // 52 bits are not enough for the last one
}

// cell is a cell of a grid with 2^step columns and rows. It counts them from the west and the
// south.
type cell struct {
	x, y uint32
	step int
}

// cellOf is the cell that has a position, in a grid between the latitudes -lat and lat.
func cellOf(p Point, step int, lat float64) cell {
	size := float64(uint64(1) << step)
	return cell{
		x:    uint32((p.Lon + maxLon) / (2 * maxLon) * size),
		y:    uint32((p.Lat + lat) / (2 * lat) * size),
		step: step,
	}
}

// edges are the angles between which a column or a row lies, if the grid is between -most and most.
func edges(i uint32, step int, most float64) (low, high float64) {
	size := float64(uint64(1) << step)
	// The conversions round the products: otherwise some processors would add without rounding.
	low = float64(float64(i)/size*(2*most)) - most
	high = float64(float64(i+1)/size*(2*most)) - most
	return low, high
}

// interleave puts the bits of x and y in turn, that of x first.
func interleave(x, y uint32) uint64 { return spread(x)<<1 | spread(y) }

// split is the opposite of interleave.
func split(code uint64) (x, y uint32) { return gather(code >> 1), gather(code) }

// spread puts a zero before each bit of n.
func spread(n uint32) uint64 {
	w := uint64(n)
	w = (w | w<<16) & 0x0000ffff0000ffff
	w = (w | w<<8) & 0x00ff00ff00ff00ff
	w = (w | w<<4) & 0x0f0f0f0f0f0f0f0f
	w = (w | w<<2) & 0x3333333333333333
	return (w | w<<1) & 0x5555555555555555
}

// gather takes every second bit of w, beginning with the lowest.
func gather(w uint64) uint32 {
	w &= 0x5555555555555555
	w = (w | w>>1) & 0x3333333333333333
	w = (w | w>>2) & 0x0f0f0f0f0f0f0f0f
	w = (w | w>>4) & 0x00ff00ff00ff00ff
	w = (w | w>>8) & 0x0000ffff0000ffff
	return uint32(w | w>>16)
}

// Distance is the length of the shortest way between two positions on the surface, in metres, by
// the haversine formula.
func Distance(a, b Point) float64 {
	latA, latB := radians(a.Lat), radians(b.Lat)
	u := detmath.Sin((latB - latA) / 2)
	v := detmath.Sin((radians(b.Lon) - radians(a.Lon)) / 2)
	h := float64(u*u) + float64(detmath.Cos(latA)*detmath.Cos(latB)*v*v)
	return 2 * radius * detmath.Asin(min(math.Sqrt(h), 1))
}

const degree = math.Pi / 180 // in radians

func radians(degrees float64) float64 { return float64(degrees * degree) }

func degrees(radians float64) float64 { return radians / degree }

package geohash

import (
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/sys/detmath"
)

// Area is a circle or a rectangle on the surface. Its lengths are in metres.
type Area struct {
	Center        Point
	Radius        float64 // of a circle
	Width, Height float64 // of a rectangle from west to east and from south to north
	Box           bool    // it is a rectangle
}

// Distance is that of a position from the centre, in metres, and whether the position is in the
// area.
func (a *Area) Distance(p Point) (metres float64, inside bool) {
	if a.Box {
		// Along the latitude of p, and along its longitude.
		if Distance(p, Point{a.Center.Lon, p.Lat}) > a.Width/2 || Distance(p, Point{p.Lon, a.Center.Lat}) > a.Height/2 {
			return 0, false
		}
		return Distance(a.Center, p), true
	}
	metres = Distance(a.Center, p)
	return metres, metres <= a.Radius
}

// Range is a range of codes, without To.
type Range struct{ From, To uint64 }

// Ranges returns ranges of codes that have all positions of the area. These are the cell with its
// centre, in a grid whose cells are about as large as the area, and those of its neighbours that
// the area reaches.
func (a *Area) Ranges() []Range {
	bounds := a.bounds()
	c := cellOf(a.Center, a.step(), maxLat)
	if c.step > 1 && !c.neighboursReach(bounds) {
		c = cellOf(a.Center, c.step-1, maxLat)
	}
	own := c.bounds()
	ranges := make([]Range, 0, 9)
	// In the order in which Redis searches: results that are not sorted have the same.
	for _, d := range [...][2]int{{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}} {
		useless := d[0] < 0 && own.west < bounds.west || d[0] > 0 && own.east > bounds.east ||
			d[1] < 0 && own.south < bounds.south || d[1] > 0 && own.north > bounds.north
		if useless && c.step > 1 {
			continue
		}
		if r := c.neighbour(d[0], d[1]).codes(); !slices.Contains(ranges, r) {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// box is a part of the map, in degrees.
type box struct{ west, east, south, north float64 }

// bounds is the part of the map that has the area. A degree of longitude is shorter near the poles.
func (a *Area) bounds() box {
	width, height := a.Radius, a.Radius
	if a.Box {
		width, height = a.Width/2, a.Height/2
	}
	up := degrees(height / radius)
	nearPole := a.Center.Lat + up
	if a.Center.Lat < 0 {
		nearPole = a.Center.Lat - up
	}
	aside := degrees(width / radius / detmath.Cos(radians(nearPole)))
	return box{west: a.Center.Lon - aside, east: a.Center.Lon + aside, south: a.Center.Lat - up, north: a.Center.Lat + up}
}

// step is that of the grid whose cells are about as large as the area.
func (a *Area) step() int {
	const half = 20037726.37 // of the map's width at the equator, metres
	size := a.Radius
	if a.Box {
		size = math.Sqrt(float64(a.Width*a.Width)+float64(a.Height*a.Height)) / 2
	}
	if size == 0 {
		return steps
	}
	step := -1
	for ; size < half; size *= 2 {
		step++
	}
	if lat := math.Abs(a.Center.Lat); lat > 80 {
		step -= 2
	} else if lat > 66 {
		step--
	}
	return min(max(step, 1), steps)
}

// neighboursReach reports whether the cell and its neighbours have all of b.
func (c cell) neighboursReach(b box) bool {
	return c.neighbour(0, 1).bounds().north >= b.north && c.neighbour(0, -1).bounds().south <= b.south &&
		c.neighbour(1, 0).bounds().east >= b.east && c.neighbour(-1, 0).bounds().west <= b.west
}

func (c cell) bounds() (b box) {
	b.west, b.east = edges(c.x, c.step, maxLon)
	b.south, b.north = edges(c.y, c.step, maxLat)
	return b
}

// neighbour is the cell so many columns to the east and rows to the north.
func (c cell) neighbour(east, north int) cell {
	return cell{x: c.moved(c.x, east), y: c.moved(c.y, north), step: c.step}
}

// moved is a column or row some steps further. Behind the last one comes the first; positions at
// the very edge of the map have a column or row of their own there.
func (c cell) moved(i uint32, by int) uint32 {
	if by == 0 {
		return i
	}
	return (i + uint32(by)) & (1<<c.step - 1)
}

// codes are those of the positions in the cell.
func (c cell) codes() Range {
	shift, first := 2*(steps-c.step), interleave(c.x, c.y)
	return Range{From: first << shift, To: (first + 1) << shift}
}

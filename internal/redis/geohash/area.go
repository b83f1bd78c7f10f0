package geohash

import (
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/sys/detmath"
)

// Area is a circle or rectangle on the earth's surface. Lengths are in meters.
type Area struct {
	Center        Point
	Radius        float64 // circle only
	Width, Height float64 // rectangle only: west-east and north-south extents
	Box           bool    // the area is a rectangle
}

// Distance returns the distance of p from the center in meters, and whether p is inside the area.
func (a *Area) Distance(p Point) (meters float64, inside bool) {
	if a.Box {
		// Measure the east-west distance along p's parallel and the north-south distance along p's
		// meridian.
		if Distance(p, Point{a.Center.Lon, p.Lat}) > a.Width/2 || Distance(p, Point{p.Lon, a.Center.Lat}) > a.Height/2 {
			return 0, false
		}
		return Distance(a.Center, p), true
	}
	meters = Distance(a.Center, p)
	return meters, meters <= a.Radius
}

// Range is the half-open range of codes [From, To).
type Range struct{ From, To uint64 }

// Ranges returns code ranges that cover the area. It picks a grid whose cells are about as large as
// the area, and selects the cell that contains the center plus the neighboring cells that overlap
// the area.
func (a *Area) Ranges() []Range {
	bounds := a.bounds()
	c := cellOf(a.Center, a.step(), maxLat)
	if c.step > 1 && !c.neighborsCover(bounds) {
		c = cellOf(a.Center, c.step-1, maxLat)
	}
	own := c.bounds()
	ranges := make([]Range, 0, 9)
	// Search in the same order as Redis, so that unsorted results match.
	for _, d := range [...][2]int{{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}} {
		useless := d[0] < 0 && own.west < bounds.west || d[0] > 0 && own.east > bounds.east ||
			d[1] < 0 && own.south < bounds.south || d[1] > 0 && own.north > bounds.north
		if useless && c.step > 1 {
			continue
		}
		if r := c.neighbor(d[0], d[1]).codes(); !slices.Contains(ranges, r) {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// box is a bounding box in degrees.
type box struct{ west, east, south, north float64 }

// bounds returns the area's bounding box, accounting for the fact that a degree of longitude is
// shorter near the poles.
func (a *Area) bounds() box {
	width, height := a.Radius, a.Radius
	if a.Box {
		width, height = a.Width/2, a.Height/2
	}
	dLat := degrees(height / radius)
	nearPole := a.Center.Lat + dLat
	if a.Center.Lat < 0 {
		nearPole = a.Center.Lat - dLat
	}
	dLon := degrees(width / radius / detmath.Cos(radians(nearPole)))
	return box{west: a.Center.Lon - dLon, east: a.Center.Lon + dLon, south: a.Center.Lat - dLat, north: a.Center.Lat + dLat}
}

// step returns the grid precision at which cells are about as large as the area.
func (a *Area) step() int {
	const half = 20037726.37 // half the map's width at the equator, in meters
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

// neighborsCover reports whether the cell and its neighbors cover b.
func (c cell) neighborsCover(b box) bool {
	return c.neighbor(0, 1).bounds().north >= b.north && c.neighbor(0, -1).bounds().south <= b.south &&
		c.neighbor(1, 0).bounds().east >= b.east && c.neighbor(-1, 0).bounds().west <= b.west
}

func (c cell) bounds() (b box) {
	b.west, b.east = edges(c.x, c.step, maxLon)
	b.south, b.north = edges(c.y, c.step, maxLat)
	return b
}

func (c cell) neighbor(east, north int) cell {
	return cell{x: c.offset(c.x, east), y: c.offset(c.y, north), step: c.step}
}

// offset moves the column or row index i by the given amount, wrapping around the map. A zero
// offset does not wrap, because a position on the very edge of the map has an index one past the
// last cell.
func (c cell) offset(i uint32, by int) uint32 {
	if by == 0 {
		return i
	}
	return (i + uint32(by)) & (1<<c.step - 1)
}

func (c cell) codes() Range {
	shift, first := 2*(steps-c.step), interleave(c.x, c.y)
	return Range{From: first << shift, To: (first + 1) << shift}
}

package command

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/geohash"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// GeoSpecs returns the geospatial commands. They store positions in sorted sets, with each member's
// geohash as its score.
func GeoSpecs() []*Spec {
	return grouped("geo", slices.Concat(positionSpecs(), geoSearchSpecs())...)
}

func positionSpecs() []*Spec {
	const perMember = "O(log(N)) for each member"
	return []*Spec{
		{
			Name: "geoadd", Arity: -5, Flags: FlagDenyOOM, Keys: oneKey(KeyRW | KeyUpdate), Since: "3.2.0", Complexity: perMember,
			Summary: "Sets the longitude and latitude of members in a geospatial index, creating the key if needed.",
			Syntax:  "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]",
			Do:      writesKey(store.TypeSortedSet, parseGeoAdd, zadd),
		},
		{
			Name: "geopos", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "3.2.0", Complexity: perMember,
			Summary: "Returns the coordinates of members of a geospatial index.", Syntax: "key member [member ...]",
			Do: readsKey(store.TypeSortedSet, parseNames, geoOf(resp.NullArray, coordinates)),
		},
		{
			Name: "geohash", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "3.2.0", Complexity: perMember,
			Summary: "Returns the positions of members as standard geohash strings.", Syntax: "key member [member ...]",
			Do: readsKey(store.TypeSortedSet, parseNames, geoOf(resp.Null, func(p geohash.Point) resp.Value { return resp.Bulk(geohash.Text(p)) })),
		},
		{
			Name: "geodist", Arity: -4, Keys: oneKey(KeyRO | KeyAccess), Since: "3.2.0", Complexity: "O(log(N))",
			Summary: "Computes the distance between two members of a geospatial index.", Syntax: "key member1 member2 [M | KM | FT | MI]",
			Do: readsKey(store.TypeSortedSet, parseGeoDist, geoDist),
		},
	}
}

func parseGeoAdd(args [][]byte) (zaddOp, error) {
	op := zaddOp{key: args[1]}
	i := 2
	for ; i < len(args); i++ {
		if is(args[i], "nx") {
			op.nx = true
		} else if is(args[i], "xx") {
			op.xx = true
		} else if is(args[i], "ch") {
			op.changed = true
		} else {
			break
		}
	}
	if (len(args)-i)%3 != 0 || op.nx && op.xx {
		return op, resp.ErrSyntax
	}
	for m := range slices.Chunk(args[i:], 3) {
		at, err := parsePoint(m[0], m[1])
		if err != nil {
			return op, err
		}
		op.members = append(op.members, collection.Member{Name: m[2], Score: float64(geohash.Encode(at))})
	}
	return op, nil
}

func parsePoint(lon, lat []byte) (p geohash.Point, err error) {
	var okLon, okLat bool
	p.Lon, okLon = parseDouble(lon)
	p.Lat, okLat = parseDouble(lat)
	switch {
	case !okLon || !okLat:
		return p, resp.ErrNotFloat
	case !p.Valid():
		return p, resp.InvalidCoordinates(p.Lon, p.Lat)
	}
	return p, nil
}

// pointOf decodes a score into a position. It accepts any score and converts out-of-range values to
// integers the way C does on amd64.
func pointOf(score float64) geohash.Point {
	switch {
	case score >= 1<<64:
		return geohash.Decode(0)
	case score >= 1<<63:
		return geohash.Decode(uint64(score))
	case score < -1<<63:
		return geohash.Decode(1 << 63)
	}
	return geohash.Decode(uint64(int64(score)))
}

// coordinates returns a position as a reply, with the same precision as Redis.
func coordinates(p geohash.Point) resp.Value {
	number := func(f float64) resp.Value {
		text := bytes.TrimRight(strconv.AppendFloat(nil, f, 'f', 17, 64), "0")
		return resp.Decimal(bytes.TrimSuffix(text, []byte(".")))
	}
	return resp.Array(number(p.Lon), number(p.Lat))
}

// geoOf returns a handler that replies with each member's position, as formatted by the format
// callback. For a member that does not exist, the reply is the "missing" argument.
func geoOf(missing resp.Value, format func(p geohash.Point) resp.Value) func(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
	return func(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
		z := r.Borrow(e).SortedSet()
		return eachName(r, op.names, func(name []byte) resp.Value {
			if score, found := z.Score(name); found {
				return format(pointOf(score))
			}
			return missing
		})
	}
}

type geoDistOp struct {
	from, to []byte
	unit     float64 // meters per distance unit in the reply
}

func parseGeoDist(args [][]byte) (geoDistOp, error) {
	op := geoDistOp{from: args[2], to: args[3], unit: 1}
	if len(args) > 5 {
		return op, resp.ErrSyntax
	}
	var err error
	if len(args) == 5 {
		op.unit, err = parseLengthUnit(args[4])
	}
	return op, err
}

// parseLengthUnit parses a unit of length and returns the number of meters per unit.
func parseLengthUnit(arg []byte) (float64, error) {
	switch {
	case is(arg, "m"):
		return 1, nil
	case is(arg, "km"):
		return 1000, nil
	case is(arg, "ft"):
		return 0.3048, nil
	case is(arg, "mi"):
		return 1609.34, nil
	}
	return 0, resp.ErrUnit
}

func geoDist(r *store.Reader, e *store.Entry, op geoDistOp) resp.Value {
	z := r.Borrow(e).SortedSet()
	from, foundFrom := z.Score(op.from)
	to, foundTo := z.Score(op.to)
	if !foundFrom || !foundTo {
		return resp.Null
	}
	return distance(geohash.Distance(pointOf(from), pointOf(to)) / op.unit)
}

func distance(length float64) resp.Value {
	return resp.Bulk(strconv.AppendFloat(nil, length, 'f', 4, 64))
}

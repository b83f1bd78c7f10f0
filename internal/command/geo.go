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

// GeoSpecs are the commands of redis.io/commands/?group=geo. They keep positions in sorted sets:
// the score of a member is the code of its position.
func GeoSpecs() []*Spec {
	return grouped("geo", slices.Concat(positionSpecs(), geoSearchSpecs())...)
}

// positionSpecs are the commands about members that they name.
func positionSpecs() []*Spec {
	const perMember = "O(log(N)) for each member"
	return []*Spec{
		{
			Name: "geoadd", Arity: -5, Flags: FlagDenyOOM, Keys: oneKey(KeyRW | KeyUpdate), Since: "3.2.0", Complexity: perMember,
			Summary: "Gives members of a sorted set their positions on the earth, creating it if missing.",
			Syntax:  "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]",
			Do:      Writes(parseGeoAdd, zadd),
		},
		{
			Name: "geopos", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "3.2.0", Complexity: perMember,
			Summary: "Returns the longitudes and latitudes of members.", Syntax: "key member [member ...]",
			Do: Reads(parseNames, geoOf(resp.NullArray, coordinates)),
		},
		{
			Name: "geohash", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "3.2.0", Complexity: perMember,
			Summary: "Returns the positions of members as texts, as on geohash.org.", Syntax: "key member [member ...]",
			Do: Reads(parseNames, geoOf(resp.Null, func(p geohash.Point) resp.Value { return resp.Bulk(geohash.Text(p)) })),
		},
		{
			Name: "geodist", Arity: -4, Keys: oneKey(KeyRO | KeyAccess), Since: "3.2.0", Complexity: "O(log(N))",
			Summary: "Returns how far two members are from each other.", Syntax: "key member1 member2 [M | KM | FT | MI]",
			Do: Reads(parseGeoDist, geoDist),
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

// parsePoint reads a position that can be encoded.
func parsePoint(lon, lat []byte) (p geohash.Point, err error) {
	var okLon, okLat bool
	p.Lon, okLon = parseDouble(lon)
	p.Lat, okLat = parseDouble(lat)
	switch {
	case !okLon || !okLat:
		return p, resp.ErrNotFloat
	case !p.Valid():
		return p, resp.BadPoint(p.Lon, p.Lat)
	}
	return p, nil
}

// pointOf is the position that a score stands for. Any score stands for one: it becomes a whole
// number as in C on amd64.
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

// coordinates is a position as a reply, with as many digits as Redis writes.
func coordinates(p geohash.Point) resp.Value {
	number := func(f float64) resp.Value {
		text := bytes.TrimRight(strconv.AppendFloat(nil, f, 'f', 17, 64), "0")
		return resp.Decimal(bytes.TrimSuffix(text, []byte(".")))
	}
	return resp.Array(number(p.Lon), number(p.Lat))
}

// geoOf answers what show makes of the positions of members, and missing for those that are none.
func geoOf(missing resp.Value, show func(p geohash.Point) resp.Value) func(r *store.Reader, op namesOp) resp.Value {
	return func(r *store.Reader, op namesOp) resp.Value {
		e, err := find(r, op.key, store.TypeSortedSet)
		if err != nil {
			return resp.Err(err)
		}
		z := r.SortedSet(e)
		return eachName(r, op.names, func(name []byte) resp.Value {
			if score, found := z.Score(name); found {
				return show(pointOf(score))
			}
			return missing
		})
	}
}

// geoDistOp asks for the distance between two members.
type geoDistOp struct {
	key, from, to []byte
	unit          float64 // metres
}

func parseGeoDist(args [][]byte) (geoDistOp, error) {
	op := geoDistOp{key: args[1], from: args[2], to: args[3], unit: 1}
	if len(args) > 5 {
		return op, resp.ErrSyntax
	}
	var err error
	if len(args) == 5 {
		op.unit, err = parseLengthUnit(args[4])
	}
	return op, err
}

// parseLengthUnit reads a unit of length and returns how many metres it is.
func parseLengthUnit(word []byte) (float64, error) {
	switch {
	case is(word, "m"):
		return 1, nil
	case is(word, "km"):
		return 1000, nil
	case is(word, "ft"):
		return 0.3048, nil
	case is(word, "mi"):
		return 1609.34, nil
	}
	return 0, resp.ErrUnit
}

func geoDist(r *store.Reader, op geoDistOp) resp.Value {
	e, err := find(r, op.key, store.TypeSortedSet)
	if err != nil {
		return resp.Err(err)
	}
	z := r.SortedSet(e)
	from, foundFrom := z.Score(op.from)
	to, foundTo := z.Score(op.to)
	if !foundFrom || !foundTo {
		return resp.Null
	}
	return distance(geohash.Distance(pointOf(from), pointOf(to)) / op.unit)
}

// distance is a length as a reply.
func distance(length float64) resp.Value {
	return resp.Bulk(strconv.AppendFloat(nil, length, 'f', 4, 64))
}

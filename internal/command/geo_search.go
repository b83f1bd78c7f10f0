package command

import (
	"cmp"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/geohash"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// geoWork is the cost of one distance calculation. A box search needs at least two per member.
const geoWork = 500

func geoSearchSpecs() []*Spec {
	const (
		cost    = "O(N+log(M)) with N members near the area and M members in total"
		unit    = " <M | KM | FT | MI>"
		order   = " [ASC | DESC]"
		count   = " [COUNT count [ANY]]"
		with    = " [WITHCOORD] [WITHDIST] [WITHHASH]"
		area    = "<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius" + unit + " | BYBOX width height" + unit + ">"
		circle  = "Finds the members within a given distance of a longitude and latitude."
		around  = "Finds the members within a given distance of another member."
		storing = " Optionally stores the result in a key."
	)
	read, result := oneKey(KeyRO|KeyAccess), KeyOW|KeyUpdate
	stores := func(first int) []Keys {
		return append(oneKey(KeyRO|KeyAccess), Keys{Flags: result, Keyword: "STORE", First: first, Step: 1},
			Keys{Flags: result, Keyword: "STOREDIST", First: first, Step: 1})
	}
	old := func(s Spec, form geoForm, by string) *Spec {
		s.Complexity, s.Deprecated, s.ReplacedBy = cost, "6.2.0", "`GEOSEARCH` with the "+by
		s.Syntax += " radius" + unit + with + count + order
		if form.store == noStore {
			s.Do = Reads(form.parse, geoSearch)
			return &s
		}
		s.Syntax += " [STORE key] [STOREDIST key]"
		s.Flags, s.ReplacedBy = FlagDenyOOM|FlagMovableKeys, "`GEOSEARCH` and `GEOSEARCHSTORE` with the "+by
		s.Do = Writes(form.parse, geoSearchStore("georadiusstore"))
		return &s
	}
	const byRadius, byMember = "`BYRADIUS` argument", "`BYRADIUS` and `FROMMEMBER` arguments"
	return []*Spec{
		{
			Name: "geosearch", Arity: -7, Keys: read, Since: "6.2.0", Complexity: cost,
			Summary: "Finds the members within a circular or rectangular area.", Syntax: "key " + area + order + count + with,
			Do: Reads(geoForm{area: true}.parse, geoSearch),
		},
		{
			Name: "geosearchstore", Arity: -8, Flags: FlagDenyOOM, Keys: twoKeys(result, KeyRO|KeyAccess), Since: "6.2.0", Complexity: cost,
			Summary: "Finds the members within a circular or rectangular area and stores them in a key.",
			Syntax:  "destination source " + area + order + count + " [STOREDIST]",
			Do: Writes(func(args [][]byte) (geoSearchOp, error) {
				op, err := geoForm{area: true, store: alwaysStore}.parse(slices.Concat(args[:1], args[2:]))
				op.destination = args[1]
				return op, err
			}, geoSearchStore("geosearchstore")),
		},
		old(Spec{
			Name: "georadius", Arity: -6, Keys: stores(6), Since: "3.2.0", Summary: circle + storing, Syntax: "key longitude latitude",
		}, geoForm{store: mayStore}, byRadius),
		old(Spec{
			Name: "georadius_ro", Arity: -6, Keys: read, Since: "3.2.10", Summary: circle, Syntax: "key longitude latitude",
		}, geoForm{}, byRadius),
		old(Spec{
			Name: "georadiusbymember", Arity: -5, Keys: stores(5), Since: "3.2.0", Summary: around + storing, Syntax: "key member",
		}, geoForm{member: true, store: mayStore}, byMember),
		old(Spec{
			Name: "georadiusbymember_ro", Arity: -5, Keys: read, Since: "3.2.10", Summary: around, Syntax: "key member",
		}, geoForm{member: true}, byMember),
	}
}

// geoForm describes the argument syntax of one search command.
type geoForm struct {
	area   bool // the area is given by options instead of a circle that follows the key
	member bool // the circle is centered on a member
	store  storeMode
}

type storeMode uint8

const (
	noStore     storeMode = iota
	mayStore              // the result is stored only if STORE or STOREDIST is given
	alwaysStore           // GEOSEARCHSTORE, which always has a destination argument
)

type geoSearchOp struct {
	key    []byte
	area   geohash.Area
	unit   float64 // meters per distance unit in the reply
	member []byte  // the center, if fromMember is set
	// These fields record which kind of center the call specified and whether it specified a shape.
	fromMember, fromLonLat, hasShape bool

	order order
	count int64 // maximum number of results; 0 for all
	any   bool  // ANY: the results need not be the nearest members

	withDist, withHash, withCoord bool

	destination   []byte // nil if the results are returned instead of stored
	storeDistance bool   // store distances as scores
}

type order uint8

const (
	anyOrder order = iota
	nearestFirst
	farthestFirst
)

func (f geoForm) parse(args [][]byte) (geoSearchOp, error) {
	op := geoSearchOp{key: args[1], unit: 1}
	options := args[2:]
	if !f.area {
		consumed, err := op.parseCircle(options, f.member)
		if err != nil {
			return op, err
		}
		options = options[consumed:]
	}
	for len(options) > 0 {
		consumed, err := op.parseOption(options)
		if consumed == 0 && err == nil && f.area {
			consumed, err = op.parseAreaOption(options)
		}
		if consumed == 0 && err == nil {
			consumed, err = op.parseStoreOption(options, f.store)
		}
		if err != nil {
			return op, err
		}
		options = options[consumed:]
	}
	with := op.withDist || op.withHash || op.withCoord
	switch {
	case with && f.store == alwaysStore:
		return op, resp.ErrGeoSearch
	case with && op.destination != nil:
		return op, resp.ErrGeoRadius
	case !op.fromMember && !op.fromLonLat:
		return op, resp.NoCenter(args[0])
	case !op.hasShape:
		return op, resp.NoArea(args[0])
	case op.any && op.count == 0:
		return op, resp.ErrAnyCount
	}
	if op.order == anyOrder && op.count > 0 && !op.any {
		op.order = nearestFirst
	}
	return op, nil
}

// parseCircle parses the center and radius and returns the number of arguments consumed.
func (op *geoSearchOp) parseCircle(args [][]byte, member bool) (consumed int, err error) {
	if member {
		op.member, op.fromMember, consumed = args[0], true, 1
	} else {
		op.area.Center, err = parsePoint(args[0], args[1])
		op.fromLonLat, consumed = true, 2
	}
	if err == nil {
		err = op.parseRadius(args[consumed], args[consumed+1])
	}
	return consumed + 2, err
}

func (op *geoSearchOp) parseRadius(length, unit []byte) (err error) {
	radius, ok := parseDouble(length)
	switch {
	case !ok:
		return resp.ErrRadius
	case radius < 0:
		return resp.ErrRadiusSign
	}
	op.unit, err = parseLengthUnit(unit)
	op.area.Radius, op.hasShape = radius*op.unit, true
	return err
}

func (op *geoSearchOp) parseBox(width, height, unit []byte) (err error) {
	w, ok := parseDouble(width)
	if !ok {
		return resp.ErrWidth
	}
	h, ok := parseDouble(height)
	switch {
	case !ok:
		return resp.ErrHeight
	case w < 0 || h < 0:
		return resp.ErrBoxSign
	}
	op.unit, err = parseLengthUnit(unit)
	op.area.Width, op.area.Height, op.area.Box, op.hasShape = w*op.unit, h*op.unit, true, true
	return err
}

// parseOption parses an option common to all searches. It returns the number of arguments consumed,
// or 0 if the option is not recognized.
func (op *geoSearchOp) parseOption(options [][]byte) (consumed int, err error) {
	switch option := options[0]; {
	case is(option, "withdist"):
		op.withDist = true
	case is(option, "withhash"):
		op.withHash = true
	case is(option, "withcoord"):
		op.withCoord = true
	case is(option, "any"):
		op.any = true
	case is(option, "asc"):
		op.order = nearestFirst
	case is(option, "desc"):
		op.order = farthestFirst
	case is(option, "count") && len(options) > 1:
		if op.count, err = resp.ParseInt(options[1]); err == nil && op.count <= 0 {
			err = resp.ErrGeoCount
		}
		return 2, err
	default:
		return 0, nil
	}
	return 1, nil
}

// parseAreaOption is like parseOption, but for the options that describe the area.
func (op *geoSearchOp) parseAreaOption(options [][]byte) (consumed int, err error) {
	isBox := op.hasShape && op.area.Box
	switch option, left := options[0], len(options)-1; {
	case is(option, "frommember") && left >= 1 && !op.fromLonLat:
		op.member, op.fromMember = options[1], true
		return 2, nil
	case is(option, "fromlonlat") && left >= 2 && !op.fromMember:
		op.area.Center, err = parsePoint(options[1], options[2])
		op.fromLonLat = true
		return 3, err
	case is(option, "byradius") && left >= 2 && !isBox:
		return 3, op.parseRadius(options[1], options[2])
	case is(option, "bybox") && left >= 3 && (!op.hasShape || isBox):
		return 4, op.parseBox(options[1], options[2], options[3])
	}
	return 0, nil
}

// parseStoreOption is like parseOption, but parses STORE and STOREDIST and rejects all other
// options. It also rejects a second destination, because the key specifications would not cover
// that key.
func (op *geoSearchOp) parseStoreOption(options [][]byte, mode storeMode) (consumed int, err error) {
	distances := is(options[0], "storedist")
	switch {
	case mode == alwaysStore && distances:
		op.storeDistance = true
		return 1, nil
	case mode == mayStore && (distances || is(options[0], "store")) && len(options) > 1 && op.destination == nil:
		op.destination, op.storeDistance = options[1], distances
		return 2, nil
	}
	return 0, resp.ErrSyntax
}

type geoResult struct {
	collection.Member
	at       geohash.Point
	distance float64 // distance from the center, in meters
	order    int     // position in the unsorted results; breaks ties
}

// search returns the matching members. Their names alias immutable memory.
func (op *geoSearchOp) search(r *store.Reader) ([]geoResult, error) {
	e, err := find(r, op.key, store.TypeSortedSet)
	if err != nil || e == nil {
		return nil, err
	}
	z := r.SortedSet(e)
	if op.fromMember {
		score, found := z.Score(op.member)
		if !found {
			return nil, resp.ErrGeoMember
		}
		op.area.Center = pointOf(score)
	}
	found := op.membersInArea(r, &z)
	if r.Left() < 0 {
		return nil, resp.ErrWork
	}
	if op.order != anyOrder {
		slices.SortFunc(found, func(a, b geoResult) int {
			switch {
			case a.distance == b.distance:
				return a.order - b.order
			case op.order == farthestFirst:
				return cmp.Compare(b.distance, a.distance)
			}
			return cmp.Compare(a.distance, b.distance)
		})
	}
	if op.count > 0 && int64(len(found)) > op.count {
		found = found[:op.count]
	}
	return found, nil
}

func (op *geoSearchOp) membersInArea(r *store.Reader, z *collection.SortedSet) (found []geoResult) {
	cost := int64(geoWork)
	if op.area.Box {
		cost *= 2
	}
	for _, codes := range op.area.Ranges() {
		r.Spend(seekWork)
		for m := range z.From(z.Search(float64(codes.From), nil)) {
			if m.Score >= float64(codes.To) {
				break
			}
			if r.Spend(cost); r.Left() < 0 || op.any && int64(len(found)) == op.count {
				return found
			}
			at := pointOf(m.Score)
			if distance, inside := op.area.Distance(at); inside {
				found = append(found, geoResult{Member: m, at: at, distance: distance, order: len(found)})
			}
		}
	}
	return found
}

func geoSearch(r *store.Reader, op geoSearchOp) resp.Value {
	found, err := op.search(r)
	if err != nil {
		return resp.Err(err)
	}
	return resp.Lazy(resp.KindArray, len(found), mapped(slices.Values(found), op.reply))
}

func (op *geoSearchOp) reply(n geoResult) resp.Value {
	name := bulkBytes(n.Name)
	if !op.withDist && !op.withHash && !op.withCoord {
		return name
	}
	parts := append(make([]resp.Value, 0, 4), name)
	if op.withDist {
		parts = append(parts, distance(n.distance/op.unit))
	}
	if op.withHash {
		parts = append(parts, resp.Int(int64(n.Score)))
	}
	if op.withCoord {
		parts = append(parts, coordinates(n.at))
	}
	return resp.Array(parts...)
}

// geoSearchStore returns a handler that stores the results, or returns them if there is no
// destination.
func geoSearchStore(event string) func(tx *store.Tx, op geoSearchOp) resp.Value {
	return func(tx *store.Tx, op geoSearchOp) resp.Value {
		if op.destination == nil {
			return geoSearch(&tx.Reader, op)
		}
		found, err := op.search(&tx.Reader)
		if err != nil {
			return resp.Err(err)
		}
		return storeMembers(tx, op.destination, func(yield func(collection.Member) bool) {
			for i := range found {
				m := found[i].Member
				if op.storeDistance {
					m.Score = found[i].distance / op.unit
				}
				if !yield(m) {
					return
				}
			}
		}, event)
	}
}

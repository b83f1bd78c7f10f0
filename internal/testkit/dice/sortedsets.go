package dice

import (
	"slices"
	"strconv"
	"strings"
)

// memberNames are in ascending order. One of them coincides with an option keyword.
var memberNames = []string{"", "10", "m1", "m2", "m3", "m4", "m5", "m6", "nx", "x\x00y"}

func (d Dice) member() string { return d.pick(memberNames...) }

// score returns a random score, which is occasionally invalid. It never returns -0, which Holdfast
// normalizes to 0, or 1e999, because after Redis has parsed that value, SORT may reject valid
// numbers.
func (d Dice) score() string {
	if d.IntN(20) == 0 {
		return d.pick("nan", "x", "", " 1")
	}
	return d.pick("0", "1", "2", "3", "3", "-1.5", "0.1", "1e17", "1e-7", "inf", "-inf", "+5", ".5", "0x10", "3.0000000000000004",
		"12345678901234567890")
}

func (d Dice) scoreAndMember() []string { return []string{d.score(), d.member()} }

// scoreBound returns a random score range bound. lexBound does the same for lexicographic ranges.
func (d Dice) scoreBound() string {
	return d.pick("", "", "(") + d.pick("-inf", "inf", d.score(), d.score())
}

func (d Dice) lexBound() string {
	if d.IntN(20) == 0 {
		return d.member()
	}
	return d.pick("-", "+", "["+d.member(), "("+d.member())
}

// limit returns a random, possibly empty or invalid, LIMIT clause.
func (d Dice) limit() []string {
	return strings.Fields(d.pick("", "", "", "LIMIT 0 2", "LIMIT 1 -1", "limit 2 100", "LIMIT -1 2", "LIMIT 1", "LIMIT x 1", "FOO"))
}

// sources returns random input keys and options for a union, intersection or difference.
func (d Dice) sources() []string {
	keys := []string{d.pick("2", "2", "2", "2", "1", "3", "0", "x"), d.keyOf("z"), d.pick(d.keyOf("z"), d.keyOf("x"))}
	return with(keys, strings.Fields(d.pick("", "", "", "WEIGHTS 2 0.5", "WEIGHTS -1 inf AGGREGATE MIN", "AGGREGATE max", "weights 1 x",
		"AGGREGATE sum FOO", "LIMIT 2"))...)
}

// lexKey returns the key of a sorted set in which score order and name order agree. In other sorted
// sets, the result of a lexicographic range depends on Redis's encoding.
func (d Dice) lexKey() string { return d.pick("equal", "ascending") }

// ascendingMember returns a score and a member for the key "ascending". Some scores are equal.
func (d Dice) ascendingMember() []string {
	i := d.IntN(len(memberNames))
	return []string{strconv.Itoa(i*2/3 - 2), memberNames[i]}
}

var sortedSetGenerators = []generator{
	func(d Dice) []string {
		return slices.Concat([]string{"ZADD", d.keyOf("z")}, d.options(2, "NX", "XX", "GT", "LT", "CH", "INCR"), d.scoreAndMember(), d.scoreAndMember()[:2*d.IntN(2)])
	},
	func(d Dice) []string {
		return slices.Concat([]string{"ZADD", d.keyOf("z")}, d.scoreAndMember(), d.scoreAndMember(), d.scoreAndMember())
	},
	func(d Dice) []string { return []string{"ZADD", "equal", "0", d.member(), "0", d.member()} },
	func(d Dice) []string {
		return slices.Concat([]string{"ZADD", "ascending"}, d.ascendingMember(), d.ascendingMember(), d.ascendingMember())
	},
	func(d Dice) []string { return []string{"ZINCRBY", d.keyOf("z"), d.score(), d.member()} },
	func(d Dice) []string {
		return with([]string{d.pick("ZREM", "ZMSCORE"), d.pick(d.keyOf("z"), d.lexKey())}, d.times(3, d.member)...)
	},
	func(d Dice) []string {
		return []string{d.pick("ZSCORE", "ZRANK", "ZREVRANK"), d.keyOf("z"), d.member()}
	},
	func(d Dice) []string { return []string{d.pick("ZCARD", "ZPOPMIN", "ZPOPMAX"), d.keyOf("z")} },
	func(d Dice) []string { return []string{d.pick("ZPOPMIN", "ZPOPMAX"), d.keyOf("z"), d.index()} },
	func(d Dice) []string {
		keys := d.times(3, func() string { return d.keyOf("z") })
		command := with([]string{"ZMPOP", d.pick("1", "2", "3", "0", "x")}, keys...)
		return with(with(command, d.randomCase(d.pick("MIN", "MAX"))), d.options(1, "COUNT", "COUNT", "FOO")...)
	},
	func(d Dice) []string {
		return slices.Concat([]string{"ZRANGE", d.keyOf("z"), d.index(), d.index()}, d.options(2, "REV", "WITHSCORES"), d.limit())
	},
	func(d Dice) []string {
		return slices.Concat([]string{"ZRANGE", d.keyOf("z"), d.scoreBound(), d.scoreBound(), "BYSCORE"}, d.options(2, "REV", "WITHSCORES"), d.limit())
	},
	func(d Dice) []string {
		return slices.Concat([]string{"ZRANGE", d.lexKey(), d.lexBound(), d.lexBound(), "BYLEX"}, d.options(1, "REV"), d.limit())
	},
	func(d Dice) []string {
		return with([]string{"ZREVRANGE", d.keyOf("z"), d.index(), d.index()}, d.options(1, "WITHSCORES")...)
	},
	func(d Dice) []string {
		command := []string{d.pick("ZRANGEBYSCORE", "ZREVRANGEBYSCORE"), d.keyOf("z"), d.scoreBound(), d.scoreBound()}
		return slices.Concat(command, d.options(1, "WITHSCORES"), d.limit())
	},
	func(d Dice) []string {
		return with([]string{d.pick("ZRANGEBYLEX", "ZREVRANGEBYLEX"), d.lexKey(), d.lexBound(), d.lexBound()}, d.limit()...)
	},
	func(d Dice) []string {
		return []string{d.pick("ZCOUNT", "ZCOUNT", "ZREMRANGEBYSCORE"), d.keyOf("z"), d.scoreBound(), d.scoreBound()}
	},
	func(d Dice) []string {
		return []string{d.pick("ZLEXCOUNT", "ZLEXCOUNT", "ZREMRANGEBYLEX"), d.lexKey(), d.lexBound(), d.lexBound()}
	},
	func(d Dice) []string { return []string{"ZREMRANGEBYRANK", d.keyOf("z"), d.index(), d.index()} },
	func(d Dice) []string {
		command := []string{"ZRANGESTORE", d.keyOf("z"), d.keyOf("z"), d.scoreBound(), d.scoreBound(), "BYSCORE"}
		return slices.Concat(command, d.options(1, "REV"), d.limit())
	},
	func(d Dice) []string {
		command := []string{"ZRANGESTORE", d.keyOf("z"), d.lexKey(), d.lexBound(), d.lexBound(), "BYLEX"}
		return slices.Concat(command, d.options(1, "REV"), d.limit())
	},
	func(d Dice) []string {
		return slices.Concat([]string{d.pick("ZUNION", "ZINTER", "ZDIFF")}, d.sources(), d.options(1, "WITHSCORES"))
	},
	func(d Dice) []string {
		return with([]string{d.pick("ZUNIONSTORE", "ZINTERSTORE", "ZDIFFSTORE"), d.keyOf("z")}, d.sources()...)
	},
	func(d Dice) []string { return with([]string{"ZINTERCARD"}, d.sources()...) },
	func(d Dice) []string {
		return with([]string{"ZRANDMEMBER", d.keyOf("z")}, strings.Fields(d.pick("0", "100", "x", "100 WITHSCORES"))...)
	},
	func(d Dice) []string {
		// Use a large COUNT, because SORT converts even a small sorted set to an encoding that
		// Redis scans incrementally.
		options := d.pick("COUNT 1000", "MATCH m* COUNT 1000", "COUNT x", "MATCH")
		return with([]string{"ZSCAN", d.keyOf("z"), "0"}, strings.Fields(options)...)
	},
}

// angle returns a random longitude or latitude within ±limit. The values cluster around a few
// points.
func (d Dice) angle(limit float64) string {
	center := []float64{0, 0.3, -0.7, 1}[d.IntN(4)]
	spread := []float64{1e-5, 1e-3, 0.1, 1}[d.IntN(4)]
	angle := limit * (center + spread*(2*d.Float64()-1))
	return strconv.FormatFloat(min(max(angle, -limit), limit), 'g', -1, 64)
}

// coordinates returns a random longitude and latitude, which are occasionally invalid.
func (d Dice) coordinates() []string {
	if d.IntN(50) == 0 {
		return []string{d.pick("x", "181", "0"), d.pick("86", "y")}
	}
	return []string{d.angle(180), d.angle(85.05112878)}
}

// distances returns n random distances followed by a unit.
func (d Dice) distances(n int) []string {
	var out []string
	for range n {
		out = append(out, d.pick("0", "10", "1000", "5e3", "30000", "200000", "1e6", "5e6", "3e7", "-1", "x"))
	}
	return append(out, d.pick("m", "m", "KM", "ft", "mi", "yd"))
}

// geoOptions returns random options common to all geo searches.
func (d Dice) geoOptions() []string {
	return strings.Fields(d.pick("", "", "ASC", "DESC WITHDIST", "WITHCOORD WITHDIST WITHHASH", "COUNT 2", "count 1 DESC WITHDIST", "COUNT 2 ANY",
		"ANY", "COUNT 0", "FOO"))
}

// geoGenerators generate geospatial commands. They avoid STOREDIST: one distance in several hundred
// differs from Redis in the last digit, because the C math library is not always correctly rounded.
var geoGenerators = []generator{
	func(d Dice) []string {
		return slices.Concat([]string{"GEOADD", d.keyOf("g")}, d.options(1, "NX", "XX", "CH"), d.coordinates(), []string{d.member()}, d.coordinates(), []string{d.member()})
	},
	func(d Dice) []string {
		return slices.Concat([]string{"GEOADD", d.keyOf("g")}, d.coordinates(), []string{d.member()}, d.coordinates(), []string{d.member()}, d.coordinates(), []string{d.member()})
	},
	func(d Dice) []string {
		return with([]string{d.pick("GEOPOS", "GEOHASH"), d.keyOf("g")}, d.times(3, d.member)...)
	},
	func(d Dice) []string {
		return with([]string{"GEODIST", d.keyOf("g"), d.member(), d.member()}, d.options(1, "M", "KM", "FT", "MI", "YD")...)
	},
	func(d Dice) []string {
		return slices.Concat([]string{d.pick("GEORADIUS", "GEORADIUS_RO"), d.keyOf("g")}, d.coordinates(), d.distances(1), d.geoOptions())
	},
	func(d Dice) []string {
		// Use only valid radii, because Redis does not validate the radius if the key is missing.
		command := []string{d.pick("GEORADIUSBYMEMBER", "GEORADIUSBYMEMBER_RO"), d.keyOf("g"), d.member(), d.pick("0", "5000", "1e6"), d.pick("m", "mi")}
		return with(command, d.geoOptions()...)
	},
	func(d Dice) []string {
		return slices.Concat([]string{"GEORADIUS", d.keyOf("g")}, d.coordinates(), d.distances(1), []string{"STORE", d.keyOf("z")}, d.geoOptions())
	},
	func(d Dice) []string {
		return slices.Concat([]string{"GEOSEARCH", d.keyOf("g"), "FROMLONLAT"}, d.coordinates(), []string{"BYBOX"}, d.distances(2), d.geoOptions())
	},
	func(d Dice) []string {
		return slices.Concat([]string{"GEOSEARCH", d.keyOf("g"), "frommember", d.member(), "byradius"}, d.distances(1), d.geoOptions())
	},
	func(d Dice) []string {
		command := []string{"GEOSEARCHSTORE", d.keyOf("z"), d.keyOf("g"), "FROMMEMBER", d.member(), "BYBOX"}
		return slices.Concat(command, d.distances(2), d.geoOptions())
	},
	func(d Dice) []string { return []string{d.pick("ZREM", "ZSCORE"), d.keyOf("g"), d.member()} },
}

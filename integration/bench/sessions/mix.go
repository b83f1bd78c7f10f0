package sessions

import "math/rand/v2"

// kind distinguishes reads from writes, which are measured separately.
type kind int

const (
	read kind = iota
	write
	kinds // number of kinds
)

// share is one command type and its weight in the workload.
type share struct {
	name   string
	weight int
	build  func(b *model, random *rand.Rand) command
}

// commandMix returns the command mix of typical session stores: most applications renew the TTL on
// each request, some rewrite the session each time, and proxies mostly read. Out of 900 commands,
// 500 are GET, 280 EXPIRE, 100 SET, 15 DEL, and 5 SCAN or MGET.
func commandMix() []share {
	return []share{
		{"GET", 1000, (*model).get},
		{"EXPIRE", 560, (*model).expire},
		{"SET", 200, (*model).set},
		{"DEL", 30, (*model).del},
		{"SCAN", 5, (*model).scan},
		{"MGET", 5, (*model).mget},
	}
}

// choose picks a command type at random according to the weights.
func choose(shares []share, random *rand.Rand) share {
	sum := 0
	for _, s := range shares {
		sum += s.weight
	}
	n := random.IntN(sum)
	for _, s := range shares {
		if n -= s.weight; n < 0 {
			return s
		}
	}
	return shares[len(shares)-1]
}

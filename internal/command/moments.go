package command

import (
	"math"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// unit is the unit of a number that is a life or an instant.
type unit uint8

const (
	lifeSeconds unit = iota + 1
	lifeMillis
	instantSeconds
	instantMillis
)

func (u unit) inSeconds() bool { return u == lifeSeconds || u == instantSeconds }

func (u unit) isLife() bool { return u == lifeSeconds || u == lifeMillis }

// moment is a deadline as a command gives it: an instant of cluster time, or a life that begins
// when the command is applied. The zero moment is none.
type moment struct {
	milli   int64
	isLife  bool
	given   bool
	command string // whose error it is if the deadline is beyond all numbers
}

// parseMoment reads a number of units. Only the EXPIRE family accepts negative ones.
func parseMoment(command string, text []byte, u unit, lenient bool) (moment, error) {
	n, err := resp.ParseInt(text)
	if err != nil {
		return moment{}, err
	}
	if !lenient && n <= 0 {
		return moment{}, resp.ExpireTime(command)
	}
	if u.inSeconds() {
		if n > math.MaxInt64/1000 || n < math.MinInt64/1000 {
			return moment{}, resp.ExpireTime(command)
		}
		n *= 1000
	}
	return moment{milli: n, isLife: u.isLife(), given: true, command: command}, nil
}

// deadline is the moment as an instant, if the command is applied at now; 0 without a moment.
func (m *moment) deadline(now int64) (int64, error) {
	switch {
	case !m.given:
		return 0, nil
	case !m.isLife:
		return m.milli, nil
	case m.milli > math.MaxInt64-now:
		return 0, resp.ExpireTime(m.command)
	}
	return m.milli + now, nil
}

// notifyDeadline records the event of a new deadline. If the deadline has passed already, the key
// was removed, which counts as an expiry.
func notifyDeadline(tx *store.Tx, key []byte, deadline int64) {
	tx.Notify(store.ClassGeneric, "expire", key)
	if tx.Passed(deadline) {
		tx.Notify(store.ClassExpired, "expired", key)
	}
}

package command

import (
	"math"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// timeUnit is the unit of a TTL or expire time argument.
type unit uint8

const (
	lifeSeconds unit = iota + 1
	lifeMillis
	instantSeconds
	instantMillis
)

func (u unit) inSeconds() bool { return u == lifeSeconds || u == instantSeconds }

func (u unit) isLife() bool { return u == lifeSeconds || u == lifeMillis }

// expiry is an expiration as specified by a command: either an absolute cluster time, or a TTL
// relative to when the command is applied. The zero value means that none was specified.
type moment struct {
	milli   int64
	isLife  bool
	given   bool
	command string // named in the error if the expire time overflows
}

// parseExpiry parses a TTL or expire time. Zero and negative values are accepted only if lenient is
// set, as for the EXPIRE family.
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

// resolve returns the absolute expire time for a command applied at now, or 0 if none was
// specified.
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

// notifyExpire records the event for a new TTL. If the expire time has already passed, the key was
// removed, which counts as an expiration.
func notifyDeadline(tx *store.Tx, key []byte, deadline int64) {
	tx.Notify(store.ClassGeneric, "expire", key)
	if tx.Passed(deadline) {
		tx.Notify(store.ClassExpired, "expired", key)
	}
}

package command

import (
	"math"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// timeUnit is the unit of a TTL or expire time argument.
type timeUnit uint8

const (
	ttlSeconds timeUnit = iota + 1
	ttlMillis
	unixSeconds
	unixMillis
)

func (u timeUnit) inSeconds() bool { return u == ttlSeconds || u == unixSeconds }

func (u timeUnit) isRelative() bool { return u == ttlSeconds || u == ttlMillis }

// expiry is an expiration as specified by a command: either an absolute cluster time, or a TTL
// relative to when the command is applied. The zero value means that none was specified.
type expiry struct {
	milli    int64
	relative bool
	given    bool
	command  string // command name, used in the error message if the expire time overflows
}

// parseExpiry parses a TTL or expire time. Zero and negative values are accepted only if lenient is
// true, as it is for the EXPIRE family.
func parseExpiry(command string, text []byte, u timeUnit, lenient bool) (expiry, error) {
	n, err := resp.ParseInt(text)
	if err != nil {
		return expiry{}, err
	}
	if !lenient && n <= 0 {
		return expiry{}, resp.InvalidExpireTime(command)
	}
	if u.inSeconds() {
		if n > math.MaxInt64/1000 || n < math.MinInt64/1000 {
			return expiry{}, resp.InvalidExpireTime(command)
		}
		n *= 1000
	}
	return expiry{milli: n, relative: u.isRelative(), given: true, command: command}, nil
}

// resolve returns the absolute expire time, or 0 if none was specified. now is the current time.
func (m *expiry) resolve(now int64) (int64, error) {
	switch {
	case !m.given:
		return 0, nil
	case !m.relative:
		return m.milli, nil
	case m.milli > math.MaxInt64-now:
		return 0, resp.InvalidExpireTime(m.command)
	}
	return m.milli + now, nil
}

// notifyExpire records the event for a new TTL. If the expire time has already passed, the key has
// been removed, so it also records an "expired" event.
func notifyExpire(tx *store.Tx, key []byte, expireTime int64) {
	tx.Notify(store.ClassGeneric, "expire", key)
	if tx.HasPassed(expireTime) {
		tx.Notify(store.ClassExpired, "expired", key)
	}
}

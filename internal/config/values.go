package config

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Errors for invalid values. They use Redis's wording where Redis has an equivalent error.
var (
	errCount    = errors.New("wrong number of arguments")
	errInteger  = errors.New("argument couldn't be parsed into an integer")
	errMemory   = errors.New("argument must be a memory value")
	errOctal    = errors.New("argument couldn't be parsed as an octal number")
	errYesNo    = errors.New("argument must be 'yes' or 'no'")
	errDuration = errors.New("argument must be a duration such as 250ms or 1s")
)

// kind converts between a directive's arguments and a Config field.
type kind interface {
	name() string // describes the accepted values in the documentation
	// set parses args into c. On error, c is unchanged.
	set(c *Config, args []string) error
	// get returns the value in CONFIG GET format. Passing the result to set is always valid.
	get(c *Config) string
	// multi reports whether the directive accepts multiple arguments.
	multi() bool
}

// scalar is a kind for directives that take one argument and store it in one field.
type scalar[T any] struct {
	label  string
	field  func(c *Config) *T
	parse  func(arg string) (T, error)
	format func(v T) string
}

func (s scalar[T]) name() string         { return s.label }
func (s scalar[T]) get(c *Config) string { return s.format(*s.field(c)) }
func (s scalar[T]) multi() bool          { return false }

func (s scalar[T]) set(c *Config, args []string) error {
	if len(args) != 1 {
		return errCount
	}
	v, err := s.parse(args[0])
	if err != nil {
		return err
	}
	*s.field(c) = v
	return nil
}

// listKind is a kind for directives that take several arguments.
type listKind struct {
	label  string
	format func(c *Config) string
	parse  func(c *Config, args []string) error
}

func (l listKind) name() string                       { return l.label }
func (l listKind) get(c *Config) string               { return l.format(c) }
func (l listKind) set(c *Config, args []string) error { return l.parse(c, args) }
func (l listKind) multi() bool                        { return true }

// intKind accepts an integer in [lo, hi].
func intKind(field func(c *Config) *int, lo, hi int) kind {
	return scalar[int]{
		label: fmt.Sprintf("number, %d to %d", lo, hi),
		field: field,
		parse: func(arg string) (int, error) {
			n, err := parseInteger(arg, int64(lo), int64(hi))
			return int(n), err
		},
		format: strconv.Itoa,
	}
}

// octalKind accepts an unprefixed octal number in [0, hi].
func octalKind(field func(c *Config) *int, hi int) kind {
	return scalar[int]{
		label: fmt.Sprintf("octal number, 0 to %o", hi),
		field: field,
		parse: func(arg string) (int, error) {
			n, err := strconv.ParseUint(arg, 8, 63)
			switch {
			case errors.Is(err, strconv.ErrRange) || err == nil && n > uint64(hi):
				return 0, fmt.Errorf("argument must be between 0 and %o inclusive", hi)
			case err != nil:
				return 0, errOctal
			}
			return int(n), nil
		},
		format: func(v int) string { return strconv.FormatInt(int64(v), 8) },
	}
}

// portKind accepts a TCP port or 0.
func portKind(field func(c *Config) *int) kind {
	const highest = 65535
	k, _ := intKind(field, 0, highest).(scalar[int])
	k.label = "port"
	return k
}

// timeUnitKind accepts a duration expressed as an integer multiple of unit. The integer must be
// between lo and hi.
func timeUnitKind(field func(c *Config) *time.Duration, unit time.Duration, lo, hi int64) kind {
	labels := map[time.Duration]string{time.Microsecond: "microseconds", time.Millisecond: "milliseconds", time.Second: "seconds"}
	limit := math.MaxInt64 / int64(unit)
	return scalar[time.Duration]{
		label: labels[unit],
		field: field,
		parse: func(arg string) (time.Duration, error) {
			n, err := parseInteger(arg, lo, hi)
			return time.Duration(min(n, limit)) * unit, err
		},
		format: func(v time.Duration) string { return strconv.FormatInt(int64(v/unit), 10) },
	}
}

// durationKind accepts a Go duration in [lo, hi].
func durationKind(field func(c *Config) *time.Duration, lo, hi time.Duration) kind {
	return scalar[time.Duration]{
		label: fmt.Sprintf("duration, %v to %v", lo, hi),
		field: field,
		parse: func(arg string) (time.Duration, error) {
			d, err := time.ParseDuration(arg)
			if err != nil {
				return 0, errDuration
			}
			if d < lo || d > hi {
				return 0, fmt.Errorf("argument must be between %v and %v inclusive", lo, hi)
			}
			return d, nil
		},
		format: time.Duration.String,
	}
}

// memoryKind accepts a byte count in [lo, hi], with Redis's units.
func memoryKind(field func(c *Config) *int64, lo, hi int64) kind {
	return scalar[int64]{
		label: "memory",
		field: field,
		parse: func(arg string) (int64, error) {
			n, err := parseMemory(arg)
			if err != nil {
				return 0, err
			}
			return n, checkRange(n, lo, hi)
		},
		format: func(v int64) string { return strconv.FormatInt(v, 10) },
	}
}

func boolKind(field func(c *Config) *bool) kind {
	return scalar[bool]{
		label: "yes or no",
		field: field,
		parse: func(arg string) (bool, error) {
			switch strings.ToLower(arg) {
			case "yes":
				return true, nil
			case "no":
				return false, nil
			}
			return false, errYesNo
		},
		format: redisconf.FormatBool,
	}
}

// enumKind accepts any of the given values. To allow an empty value, list "" first.
func enumKind(field func(c *Config) *string, values ...string) kind {
	label := strings.TrimPrefix(strings.Join(values, ", "), ", ")
	return scalar[string]{
		label: label,
		field: field,
		parse: func(arg string) (string, error) {
			for _, v := range values {
				if strings.EqualFold(v, arg) {
					return v, nil
				}
			}
			return "", errors.New("argument(s) must be one of the following: " + label)
		},
		format: func(v string) string { return v },
	}
}

const pathLabel = "path"

// stringKind accepts any string that passes check, which may be nil. Errors returned by check must
// not contain the string, because it may be secret.
func stringKind(label string, field func(c *Config) *string, check func(string) error) kind {
	return scalar[string]{
		label: label,
		field: field,
		parse: func(arg string) (string, error) {
			if check == nil {
				return arg, nil
			}
			return arg, check(arg)
		},
		format: func(v string) string { return v },
	}
}

// pathKind accepts a path or "".
func pathKind(field func(c *Config) *string) kind {
	return stringKind(pathLabel, field, orEmpty(checkPath))
}

func parseInteger(arg string, lo, hi int64) (int64, error) {
	n, ok := decimal.Parse(arg)
	if ok {
		return n, checkRange(n, lo, hi)
	}
	if _, err := strconv.ParseInt(arg, 10, 64); errors.Is(err, strconv.ErrRange) {
		return 0, errRange(lo, hi)
	}
	return 0, errInteger
}

func checkRange(n, lo, hi int64) error {
	if n < lo || n > hi {
		return errRange(lo, hi)
	}
	return nil
}

func errRange(lo, hi int64) error {
	return fmt.Errorf("argument must be between %d and %d inclusive", lo, hi)
}

// parseMemory parses a byte count. As in redis.conf, k, m and g are powers of 1000, and kb, mb and
// gb are powers of 1024. Values that overflow saturate at math.MaxInt64.
func parseMemory(arg string) (int64, error) {
	digits := strings.TrimRight(arg, "bBkKmMgG")
	unit, ok := memoryUnits[strings.ToLower(arg[len(digits):])]
	if !ok || digits == "" || strings.Trim(digits, "0123456789") != "" {
		return 0, errMemory
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || n > math.MaxInt64/unit {
		return math.MaxInt64, nil //nolint:nilerr // the only possible error is overflow
	}
	return n * unit, nil
}

var memoryUnits = map[string]int64{
	"": 1, "b": 1,
	"k": 1e3, "kb": 1 << 10,
	"m": 1e6, "mb": 1 << 20,
	"g": 1e9, "gb": 1 << 30,
}

package command_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
)

// One command can clear a rate limiter's large backlog within the work limit.
func TestLargeRangeRemovalFitsWorkLimit(t *testing.T) {
	const n = 120_000
	m := newMemory(t, 2)
	var members []string
	for i := range n {
		members = append(members, strconv.Itoa(i), "request:"+strconv.Itoa(i))
	}
	for some := range slices.Chunk(members, 40_000) {
		ask(t, m, append([]string{"ZADD", "limiter"}, some...)...)
	}
	for _, c := range []struct {
		want int64
		args []string
	}{
		{n / 2, []string{"ZREMRANGEBYSCORE", "limiter", "-inf", "(" + strconv.Itoa(n/2)}},
		{10, []string{"ZREMRANGEBYRANK", "limiter", "0", "9"}},
		{n/2 - 10, []string{"ZREMRANGEBYSCORE", "limiter", "-inf", "inf"}},
	} {
		if reply, work := workOf(t, m, c.args...); reply.Int64() != c.want || work > limits.WorkLimit() {
			t.Errorf("%s replied %d (charged %d units of work), want %d within the work limit", c.args[0], reply.Int64(), work, c.want)
		}
	}
}

// Scores may be written in C's number syntax, because applications may rely on that.
func TestParseDoubleAcceptsCSyntax(t *testing.T) {
	for text, want := range map[string]float64{
		"1": 1, "+1.5": 1.5, "-.5": -0.5, "5.": 5, "1e3": 1000, "0x10": 16, "0X1p4": 16, "0x.8": 0.5, "1e-320": 1e-320, "0e999": 0, "-0x0": 0,
	} {
		if got, ok := command.ParseDouble([]byte(text)); !ok || got != want {
			t.Errorf("ParseDouble(%q) = %v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", " 1", "1 ", "nan", "1e999", "-1e999", "1e-999", "0x", "0x1p-9999", "1_0", "0x_1", "1e", "--1", "+-1", ".", "1,5", "inf1"} {
		if got, ok := command.ParseDouble([]byte(text)); ok {
			t.Errorf("ParseDouble(%q) = %v, want an error", text, got)
		}
	}
}

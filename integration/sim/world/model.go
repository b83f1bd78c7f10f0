//go:build linux

package world

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/testkit"
)

// model is a single writer that knows the state of its keys at every cluster time. It repeats each
// change until it is acknowledged, so any restored state must result from a prefix of the changes.
type model struct {
	*verify.Env
	// states[n] results from the first n changes. The last change may be in flight.
	states []map[string]value
	times  []int64 // the cluster time of each acknowledged change, in ms
}

type value struct {
	text    string
	expires int64 // cluster time in ms, or -1 like PEXPIRETIME
}

var modelKeys = strings.Fields("model:position model:a model:b model:c model:d model:e model:f model:g model:h")

// changeScript executes change number ARGV[1] at most once, and returns the time at which it did.
// The other arguments are commands. The TTL of the position key preserves the time for a retry.
const changeScript = `
local ttl = 1000000000
if tonumber(redis.call('GET', KEYS[1]) or 0) == ARGV[1] - 1 then
	redis.call('SET', KEYS[1], ARGV[1], 'PX', ttl)
	for i = 2, #ARGV do
		local command = {}
		for word in ARGV[i]:gmatch('%S+') do table.insert(command, word) end
		redis.call(unpack(command))
	end
end
return redis.call('PEXPIRETIME', KEYS[1]) - ttl`

// readScript returns the time in ms, and the value and expire time of each key.
const readScript = `
local now = redis.call('TIME')
local list = {now[1] * 1000 + math.floor(now[2] / 1000)}
for _, key in ipairs(KEYS) do table.insert(list, {redis.call('GET', key), redis.call('PEXPIRETIME', key)}) end
return list`

func eval(script string, keys []string, args ...string) []string {
	return slices.Concat([]string{"EVAL", script, strconv.Itoa(len(keys))}, keys, args)
}

// run makes changes until ctx is canceled.
func (m *model) run(ctx context.Context) {
	client := m.Client(0)
	defer client.Close()
	for ctx.Err() == nil {
		command := eval(changeScript, modelKeys, m.nextChange()...)
		r := client.Do(command...)
		for ; r.Outcome != testkit.Done; r = client.Do(command...) {
			time.Sleep(m.Think)
		}
		m.times = append(m.times, r.Int())
		m.Pause(ctx)
	}
}

// nextChange adds a state, and returns the arguments for changeScript that lead to it.
func (m *model) nextChange() []string {
	number, state := strconv.Itoa(len(m.states)), maps.Clone(m.states[len(m.states)-1])
	args := []string{number}
	for range 1 + m.IntN(3) {
		switch key, kind := modelKeys[1+m.IntN(len(modelKeys)-1)], m.IntN(4); {
		case kind == 0:
			delete(state, key)
			args = append(args, "DEL "+key)
		case kind == 1 || len(m.times) == 0:
			state[key] = value{number, -1}
			args = append(args, "SET "+key+" "+number)
		default:
			state[key] = value{number, m.lastTime() + int64(m.IntN([]int{3_000, 600_000}[kind-2]))}
			args = append(args, fmt.Sprint("SET ", key, " ", number, " PXAT ", state[key].expires))
		}
	}
	m.states = append(m.states, state)
	return args
}

func (m *model) lastTime() int64 { return m.times[len(m.times)-1] }

// before returns the number of acknowledged changes that precede the given time.
func (m *model) before(at int64) int {
	n, _ := slices.BinarySearch(m.times, at)
	return n
}

// compare checks that a node holds the state after some number of changes, and returns that number.
func (m *model) compare(s *server) int {
	reply, err := s.query(eval(readScript, modelKeys)...)
	if err != nil {
		m.Violatef("restore", "cannot read from %s: %v", s.ID, err)
	}
	now, position := reply.Elems[0].Int(), int(reply.Elems[1].Elems[0].Int())
	for i, key := range modelKeys[1:] {
		pair := reply.Elems[2+i].Elems
		got, want := value{string(pair[0].Text), pair[1].Int()}, m.states[position][key]
		missing := pair[0].Null && (want == value{} || want.expires != -1 && want.expires <= now)
		if got != want && !missing {
			m.Violatef("restore", "%s has %s = %v at %d, but change %d left %v", s.ID, key, got, now, position, want)
		}
	}
	return position
}

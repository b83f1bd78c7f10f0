package command_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Slots match those of redis-server, including for keys with hash tags.
func TestSlotsMatchRedis(t *testing.T) {
	for key, want := range map[string]int{
		"": 0, "123456789": 12739, "foo": 12182, "bar": 5061, "somekey": 11058, "foo{hash_tag}": 2515, "bar{hash_tag}": 2515,
		"hash_tag": 2515, "{}foo": 9500, "foo{}{bar}": 8363, "foo{{bar}}zap": 4015, "{bar": 4015, "foo{bar}{zap}": 5061, "foo{bar": 15278,
	} {
		if got := slotmap.SlotOf(key); got != want {
			t.Errorf("%q is in slot %d, want %d", key, got, want)
		}
	}
}

// A call's slot is the slot that all of its keys share.
func TestSlotsOfCalls(t *testing.T) {
	table, err := command.Join(command.DataSpecs(), command.PublishSpecs())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		call []string
		slot int
		err  error
	}{
		{[]string{"get", "foo"}, 12182, nil},
		{[]string{"mset", "{foo}1", "bar", "{foo}2", "x"}, 12182, nil},
		{[]string{"mset", "foo", "1", "bar", "2"}, 12182, resp.ErrCrossSlot},
		{[]string{"zunionstore", "foo", "1", "{foo}1"}, 12182, nil},
		{[]string{"zunionstore", "foo", "1", "bar"}, 12182, resp.ErrCrossSlot},
		{[]string{"zunionstore", "foo", "x", "bar"}, 12182, nil}, // numkeys is invalid
		{[]string{"spublish", "bar", "x"}, 5061, nil},
		{[]string{"publish", "bar", "x"}, command.NoSlot, nil},
		{[]string{"dbsize"}, command.NoSlot, nil},
		{[]string{"sort", "foo", "BY", "w_*", "GET", "#"}, 12182, nil},
		{[]string{"sort", "foo", "STORE", "bar"}, 12182, resp.ErrCrossSlot},
	} {
		args := byteArgs(c.call)
		slot, err := table.ByName(c.call[0]).Slot(args)
		if slot != c.slot || !errors.Is(err, c.err) {
			t.Errorf("%q: slot %d, %v; want %d, %v", c.call, slot, err, c.slot, c.err)
		}
	}
}

// Redis Cluster clients cannot use other databases, or patterns that refer to other keys.
func TestClusterModeRejectsCrossShardCalls(t *testing.T) {
	table := dataTable(t)
	for call, want := range map[string]error{
		"swapdb 0 0": resp.ErrClusterSwap, "move foo 0": resp.ErrClusterMove, "copy foo bar DB 0": nil, "copy foo bar DB 1": resp.ErrClusterCopy,
		"sort foo BY nosort": nil, "sort foo BY w_*": resp.ErrClusterSortBy, "sort_ro foo GET #": resp.ErrClusterSortGet,
	} {
		args := byteArgs(strings.Fields(call))
		if err := table.ByName(string(args[0])).ClusterCheck(args); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", call, err, want)
		}
	}
}

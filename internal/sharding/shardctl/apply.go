package shardctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// appliable lists the commands that Apply accepts.
var appliable = []string{
	"ACL SETUSER", "ACL DELUSER", "SESSION POLICY SET", "SESSION POLICY DEL", "FUNCTION LOAD REPLACE", "FUNCTION DELETE", "FUNCTION FLUSH",
}

// CheckApply returns an error unless args is an idempotent command that changes users, session
// policies or functions.
func CheckApply(args []string) error {
	line := strings.ToUpper(strings.Join(args, " ")) + " "
	switch {
	case !slices.ContainsFunc(appliable, func(name string) bool { return strings.HasPrefix(line, name+" ") }):
		return fmt.Errorf("the command must be one of %s", strings.Join(appliable, ", "))
	case strings.HasPrefix(line, "ACL SETUSER ") && len(args) > 3:
		return checkRules(args[3:])
	}
	return nil
}

// checkRules returns an error unless ACL rules have the same result on a shard that has already
// applied them.
func checkRules(rules []string) error {
	cleared := false
	for _, rule := range rules {
		switch {
		case strings.EqualFold(rule, "reset"), strings.EqualFold(rule, "clearselectors"):
			cleared = true
		case strings.HasPrefix(rule, "(") && !cleared:
			return errors.New(`adding a selector is not idempotent; put "clearselectors" first, and list all of the user's selectors`)
		case (strings.HasPrefix(rule, "<") || strings.HasPrefix(rule, "!")) && len(rules) > 1:
			return errors.New("remove a password in a separate command, because a shard that lacks the password would reject the other rules too")
		}
	}
	return nil
}

// Apply executes a command that CheckApply accepts on every available shard. It returns an error
// unless the command has succeeded on all shards. Deleting something that does not exist succeeds,
// because an earlier run may have deleted it.
func (t *Tool) Apply(ctx context.Context, args []string) error {
	return t.onEachShard(ctx, func(s *shard) (string, error) {
		switch reply, err := t.do(ctx, s.addr, args...); {
		case err == nil && reply.Kind() == resp.KindInt && reply.Int64() == 0,
			errors.Is(err, resp.ErrNoLibrary),
			err != nil && strings.HasSuffix(err.Error(), acl.ErrNoPassword.Error()):
			return "not found, so nothing was deleted", nil
		default:
			return "OK", err
		}
	})
}

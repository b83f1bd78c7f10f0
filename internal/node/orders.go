package node

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// The first words of orders, which a node sends to the master, and what follows them.
const (
	orderSettings = "settings" // name value…, of replicated directives
	orderRemove   = "remove"   // id
	orderDemote   = "demote"   // id
	orderReplace  = "replace"  // old new
	orderUsers    = "users"    // a command about users
	orderEndWait  = "endwait"  // process number, of a call that waits
	orderFor      = "for"      // user, command that the user gave, and the order that this needs
)

// order carries out an order as master, and returns a log index that covers it. On another node
// the error is forward.ErrRefused.
func (n *Node) order(ctx context.Context, words []string) (uint64, error) {
	if !n.roles.Role().Master {
		return 0, forward.ErrRefused
	}
	if len(words) > 3 && words[0] == orderFor {
		if err := n.users.Permit(words[1], words[2]); err != nil {
			return 0, err
		}
		words = words[3:]
	}
	var err error
	change, ok := membershipOrder(words)
	switch {
	case ok:
		err = n.membership.Change(ctx, change)
	case len(words) == 3 && words[0] == orderEndWait:
		err = n.endWaitHere(ctx, words[1], words[2])
	case len(words) > 1 && words[0] == orderUsers:
		err = n.users.Execute(ctx, words[1:])
	default:
		err = n.orderedSettings(ctx, words)
	}
	_, coded := errors.AsType[resp.Error](err)
	switch {
	case errors.Is(err, mastership.ErrNotMaster):
		return 0, forward.ErrRefused
	case err != nil && !coded:
		return 0, resp.Error("ERR " + err.Error())
	}
	return n.fsm.Answered(), err
}

// membershipOrder is the change of the membership that an order asks for, if it is such an order.
func membershipOrder(words []string) (c adminapi.MemberChange, ok bool) {
	switch {
	case len(words) == 2 && words[0] == orderRemove:
		return adminapi.MemberChange{Kind: adminapi.RemoveMember, ID: words[1]}, true
	case len(words) == 2 && words[0] == orderDemote:
		return adminapi.MemberChange{Kind: adminapi.DemoteMember, ID: words[1]}, true
	case len(words) == 3 && words[0] == orderReplace:
		return adminapi.MemberChange{Kind: adminapi.ReplaceMember, ID: words[1], With: words[2]}, true
	}
	return c, false
}

// orderedSettings submits the replicated directives of an order.
func (n *Node) orderedSettings(ctx context.Context, words []string) error {
	if len(words) < 3 || len(words)%2 == 0 || words[0] != orderSettings {
		return forward.ErrUnsupported
	}
	var list []config.Setting
	for pair := range slices.Chunk(words[1:], 2) {
		if !config.IsReplicated(pair[0]) || pair[0] == requirePass { // that is one of orderUsers
			return forward.ErrUnsupported
		}
		list = append(list, config.Setting{Name: pair[0], Value: pair[1]})
	}
	return n.putSettings(ctx, list)
}

// orderMaster has the master carry out an order, and returns a log index that covers it. It asks
// again only if nothing was done. If the order is for a client, the master checks whether the user may
// still do that. A node that starts may not even know the password.
func (n *Node) orderMaster(ctx context.Context, words ...string) (index uint64, err error) {
	if by, known := respserver.CallerOf(ctx); known {
		if n.roles.Role().Loading {
			return 0, resp.ErrLoading
		}
		words = slices.Concat([]string{orderFor, by.User, by.Command}, words)
	}
	index, err = n.relay.Order(ctx, n.order, words)
	switch {
	case errors.Is(err, forward.ErrRefused):
		return 0, mastership.ErrNotMaster
	case errors.Is(err, forward.ErrUnknown):
		return 0, resp.ErrInDoubt
	}
	return index, err
}

// requestMemberChange asks the master to remove, demote or replace a member.
func (n *Node) requestMemberChange(ctx context.Context, c *adminapi.MemberChange) error {
	args := []string{orderReplace, c.ID, c.With}
	switch c.Kind {
	case adminapi.RemoveMember:
		args = []string{orderRemove, c.ID}
	case adminapi.DemoteMember:
		args = []string{orderDemote, c.ID}
	default:
	}
	_, err := n.orderMaster(ctx, args...)
	return err
}

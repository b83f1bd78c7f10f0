package command

import (
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// permit returns why u, the user of the call, may not make it. kept says that the cluster keeps users:
// until then nothing is checked. A user without restrictions costs a few nanoseconds. The caller
// looks u up even for the server itself: what it reads from then shows it all keys.
// Matching the user's patterns is charged to m.
func (c *Call) permit(u *acl.User, kept bool, m *store.Meter) error {
	if c.User == "" || !kept || u != nil && u.Permits(c.Spec.acl) {
		return nil
	}
	if m.Left() < 0 {
		return resp.ErrWork
	}
	return c.Spec.Refusal(c.Spec.denies(u, c.Args, m))
}

// Permit returns nil if u may call the command with these arguments, which must have the right
// number. Otherwise the error is the one to answer. Nil is a user who was deleted, and may do nothing.
func (s *Spec) Permit(u *acl.User, args [][]byte) error {
	return s.Refusal(s.Denies(u, args))
}

// Refusal is the answer to a call that Denies denies, or nil.
func (s *Spec) Refusal(d acl.Denial, object []byte) error {
	switch d {
	case acl.Permitted:
		return nil
	case acl.DeniedKey:
		return resp.ErrKeyDenied
	case acl.DeniedChannel:
		return resp.ErrChannelDenied
	case acl.DeniedAllKeys:
		return resp.OptionDenied(object, s.Name)
	case acl.DeniedCommand:
	}
	return resp.CommandDenied(s.FullName())
}

// Denies returns what of a call u may not do, and the key, the channel or the option that is the
// reason. It aliases args.
func (s *Spec) Denies(u *acl.User, args [][]byte) (denial acl.Denial, object []byte) {
	return s.denies(u, args, new(store.Meter))
}

// denies is Denies, and charges m for it.
func (s *Spec) denies(u *acl.User, args [][]byte, m *store.Meter) (denial acl.Denial, object []byte) {
	switch {
	case u == nil:
		return acl.DeniedCommand, nil
	case u.Permits(s.acl):
		return acl.Permitted, nil
	}
	const few = 8 // keys, for which nothing is allocated
	var places [few]KeyAt
	var room [few]acl.Key
	call := acl.Call{Command: s.acl, Args: args, Keys: room[:0], Patterns: s.Channels == ChannelPatterns}
	for _, k := range s.KeysOf(places[:0], args) {
		call.Keys = append(call.Keys, acl.Key{Name: args[k.Pos], Use: k.Flags.use()})
	}
	var option []byte
	for i := range s.Keys {
		if k := &s.Keys[i]; k.Derived && option == nil {
			if pos := k.Search(args); pos > 0 {
				call.AllKeys, option = k.Flags.use(), args[pos-1]
			}
		}
	}
	switch s.Channels {
	case NoChannels:
	case OneChannel:
		call.Channels = args[1:2]
	case ManyChannels, ChannelPatterns:
		call.Channels = args[1:]
	}
	denial, at := u.Check(&call)
	m.Spend(call.Work)
	switch denial {
	case acl.DeniedKey:
		object = call.Keys[at].Name
	case acl.DeniedChannel:
		object = call.Channels[at]
	case acl.DeniedAllKeys:
		object = option
	case acl.Permitted, acl.DeniedCommand:
	}
	return denial, object
}

// use is what permission a command needs for a key.
func (f KeyFlags) use() (u acl.Use) {
	if f&KeyAccess != 0 {
		u |= acl.Read
	}
	if f&(KeyInsert|KeyDelete|KeyUpdate) != 0 {
		u |= acl.Write
	}
	return u
}

// ACL is the command as rules of users name it.
func (s *Spec) ACL() acl.Command { return s.acl }

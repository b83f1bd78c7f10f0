package users

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/acl"
)

// portUsers are the users that the configuration has for one port, except "default" if only its
// password is given.
type userList []*acl.User

var errTwoSources = errors.New("users can be given by user lines or in a file of users, not both")

// Configured holds the users defined in a node's configuration.
type Configured struct{ data, sentinel userList }

// Read parses the users of the data and Sentinel ports.
func Read(c *config.Config) (Configured, error) {
	data, dataErr := dataUsers(c)
	sentinel, sentinelErr := sentinelUsers(c)
	return Configured{data, sentinel}, errors.Join(dataErr, sentinelErr)
}

// Sentinel returns the users of the Sentinel port, which are never replicated. password is the
// value of sentinel-requirepass.
func (u *Manager) Sentinel(password string) *acl.Users { return u.cfg.Configured.sentinel.with(password) }

// dataUsers reads the users of the data port.
func dataUsers(c *config.Config) (userList, error) {
	return readUsers(c.Users, c.ACLFile, c.ACLPubSubDefault == config.AllChannels)
}

// sentinelUsers reads the users of the Sentinel port.
func sentinelUsers(c *config.Config) (userList, error) {
	list, err := readUsers(c.SentinelUsers, c.SentinelACLFile, false)
	if err != nil {
		return nil, fmt.Errorf("sentinel port: %w", err)
	}
	return list, nil
}

// channelWarnings names the configured users that had all channels in Redis 6 and have none here.
func Warnings(c *config.Config) (warnings []string) {
	warn := func(port string, names []string, remedy string) {
		if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("these users of the %s port have no channel "+
				"permissions and cannot use pub/sub, although Redis 6 granted them all channels: "+
				"%s; %s", port, strings.Join(names, ", "), remedy))
		}
	}
	const addRule = "add &* or resetchannels to their rules"
	if !c.ACLPubSubDefaultSet && c.ACLPubSubDefault != config.AllChannels {
		warn("data", withoutChannelRules(c.Users, c.ACLFile), addRule+", or set acl-pubsub-default")
	}
	warn("Sentinel", withoutChannelRules(c.SentinelUsers, c.SentinelACLFile), addRule)
	return warnings
}

// withoutChannelRules returns the names of the enabled users whose rules do not mention channels.
// It takes the same sources as readUsers, which reports any errors in them.
func withoutChannelRules(lines [][]string, path string) (names []string) {
	if path != "" {
		text, _ := os.ReadFile(path) //nolint:gosec // the operator's file
		lines = nil
		for line := range strings.Lines(string(text)) {
			if args := strings.Fields(line); len(args) > 1 {
				lines = append(lines, args[1:])
			}
		}
	}
	for _, args := range lines {
		u, err := acl.ParseLine(append([]string{"user"}, args...), false)
		if err == nil && u.On() && !acl.MentionsChannels(args[1:]) {
			names = append(names, u.Name())
		}
	}
	return names
}

// readUsers reads users from lines (names with their rules), or from a file if path is not empty.
// allChannels is acl-pubsub-default.
func readUsers(lines [][]string, path string, allChannels bool) (list userList, err error) {
	switch {
	case path == "":
		list, err = parseUsers(lines, allChannels)
	case len(lines) > 0:
		return nil, errTwoSources
	default:
		var text []byte
		if text, err = os.ReadFile(path); err != nil { //nolint:gosec // the operator's file
			return nil, fmt.Errorf("Error loading ACLs, opening file: %w", err)
		}
		list, err = acl.ParseFile(path, string(text), allChannels)
	}
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return list, acl.Join(list...).Admits(list[0]) // it is there already: this checks the whole
}

func parseUsers(lines [][]string, allChannels bool) (userList, error) {
	var list userList
	for _, line := range lines {
		u, err := acl.ParseLine(append([]string{"user"}, line...), allChannels)
		if err != nil {
			return nil, fmt.Errorf("user %s: %w", line[0], err)
		}
		list = append(list, u)
	}
	return list, nil
}

// with are the users of the port. The password is that of "default", unless the configuration has
// more about that user.
func (p userList) with(password string) *acl.Users {
	u, err := acl.Default().With(passwordRules(password)...)
	if err != nil {
		return acl.Join(p...) // never: the rules are right. Nobody could log in as "default"
	}
	return acl.Join(append(userList{u}, p...)...)
}

// passwordRules give a user this password only, or none if it is empty.
func passwordRules(password string) []string {
	if password == "" {
		return []string{"resetpass", "nopass"}
	}
	return []string{"resetpass", acl.Hashed(">" + password)}
}

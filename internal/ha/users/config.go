package users

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/acl"
)

// userList holds the configured users of one port. It omits the "default" user if the configuration
// only sets that user's password.
type userList []*acl.User

var errTwoSources = errors.New("users can be defined by user directives or in an ACL file, but not both")

// Configured holds the users defined in a node's configuration.
type Configured struct{ data, sentinel userList }

// Read parses the users of the data and Sentinel ports.
func Read(c *config.Config) (Configured, error) {
	data, dataErr := dataUsers(c)
	sentinel, sentinelErr := sentinelUsers(c)
	return Configured{data, sentinel}, errors.Join(dataErr, sentinelErr)
}

// Data returns the data port's users. password is the value of requirepass.
func (c Configured) Data(password string) *acl.Users { return c.data.with(password) }

// Sentinel returns the Sentinel port's users, which are never replicated. password is the value of
// sentinel-requirepass.
func (c Configured) Sentinel(password string) *acl.Users { return c.sentinel.with(password) }

func dataUsers(c *config.Config) (userList, error) {
	return readUsers(c.Users, c.ACLFile, c.ACLPubSubDefault == config.AllChannels)
}

func sentinelUsers(c *config.Config) (userList, error) {
	list, err := readUsers(c.SentinelUsers, c.SentinelACLFile, false)
	if err != nil {
		return nil, fmt.Errorf("sentinel port: %w", err)
	}
	return list, nil
}

// Warnings returns warnings about configured users that could access all pub/sub channels in Redis
// 6 but cannot access any here.
func Warnings(c *config.Config) (warnings []string) {
	warn := func(port string, names []string, remedy string) {
		if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("the following users on the %s port have no channel "+
				"permissions and cannot use pub/sub, although Redis 6 granted them all channels: "+
				"%s; %s", port, strings.Join(names, ", "), remedy))
		}
	}
	const addRule = `add "&*" or "resetchannels" to their rules`
	if !c.ACLPubSubDefaultSet && c.ACLPubSubDefault != config.AllChannels {
		warn("data", withoutChannelRules(c.Users, c.ACLFile), addRule+", or set acl-pubsub-default")
	}
	warn("Sentinel", withoutChannelRules(c.SentinelUsers, c.SentinelACLFile), addRule)
	return warnings
}

// withoutChannelRules returns the names of the enabled users whose rules do not mention channels.
// It reads the same sources as readUsers and leaves error reporting to that function.
func withoutChannelRules(lines [][]string, path string) (names []string) {
	lines, _ = ruleLines(lines, path)
	for _, args := range lines {
		u, err := acl.ParseLine(append([]string{"user"}, args...), false)
		if err == nil && u.Enabled() && !acl.MentionsChannels(args[1:]) {
			names = append(names, u.Name())
		}
	}
	return names
}

// ruleLines returns the unparsed users in the file at path or, if path is empty, lines. Each is a
// user name followed by rules.
func ruleLines(lines [][]string, path string) ([][]string, error) {
	if path == "" {
		return lines, nil
	}
	text, err := os.ReadFile(path) //nolint:gosec // path from the configuration
	lines = nil
	for line := range strings.Lines(string(text)) {
		if args := strings.Fields(line); len(args) > 1 && args[0] == "user" {
			lines = append(lines, args[1:])
		}
	}
	return lines, err
}

// readUsers parses users from the file at path or, if path is empty, from lines. Each line is a
// user name followed by rules. allChannels is the value of acl-pubsub-default.
func readUsers(lines [][]string, path string, allChannels bool) (list userList, err error) {
	switch {
	case path == "":
		list, err = parseUsers(lines, allChannels)
	case len(lines) > 0:
		return nil, errTwoSources
	default:
		var text []byte
		if text, err = os.ReadFile(path); err != nil { //nolint:gosec // path from the configuration
			return nil, fmt.Errorf("Error loading ACLs, opening file: %w", err) //nolint:staticcheck // Redis's wording
		}
		list, err = acl.ParseFile(path, string(text), allChannels)
	}
	if err != nil || len(list) == 0 {
		return nil, err
	}
	// list[0] is already in the set, so this only validates the set as a whole.
	return list, acl.NewUsers(list...).CheckAdd(list[0])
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

// with returns the users in p. Unless p defines the "default" user, that user is added with the
// given password.
func (p userList) with(password string) *acl.Users {
	u, err := acl.Default().With(passwordRules(password)...)
	if err != nil {
		// Unreachable: the rules are valid. Fail closed by omitting "default".
		return acl.NewUsers(p...)
	}
	return acl.NewUsers(append(userList{u}, p...)...)
}

// passwordRules returns ACL rules that replace all of a user's passwords with the given one. An
// empty password results in nopass.
func passwordRules(password string) []string {
	if password == "" {
		return []string{"resetpass", "nopass"}
	}
	return []string{"resetpass", acl.HashRule(">" + password)}
}

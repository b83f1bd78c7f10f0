package config

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Kept is what CONFIG REWRITE writes besides the directives, so that a node that has lost its disk
// can come back with its file.
type Kept struct {
	// Users are those of the data port: name and rules, passwords as #hash. They replace the lines
	// user and requirepass. With nil these stay as they are.
	Users [][]string
	// ClusterSecret is the secret of the cluster, "" if the file does not need it.
	ClusterSecret string
}

// remember notes which directives Rewrite has to write.
func (s *Settings) remember(list changes) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, ch := range list {
		name := ch.directive()
		if !slices.Contains(s.mu.changed, name) {
			s.mu.changed = append(s.mu.changed, name)
		}
	}
}

func (s *Settings) remembered() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.mu.changed)
}

// directive is the name in the table or the dictionary.
func (ch *change) directive() string {
	if ch.d != nil {
		return ch.d.Name
	}
	return ch.foreign.Name
}

// Rewrite returns the text of the configuration file with the values that CONFIG SET has changed.
// All other lines stay as they are, comments too. A line that a later include could overrule moves
// to the end.
func (s *Settings) Rewrite(text []byte, kept Kept) []byte {
	c := s.Config()
	var edits []edit
	for _, name := range s.remembered() {
		if !c.inSentinelFile(name) && (name != "requirepass" || kept.Users == nil) {
			edits = append(edits, c.edit(name))
		}
	}
	if kept.ClusterSecret != "" {
		edits = append(edits, edit{matches: named("cluster-secret"), line: redisconf.Join("cluster-secret", kept.ClusterSecret)})
	}
	if kept.Users != nil && c.ACLFile == "" {
		edits = append(edits, userEdits(kept.Users)...)
	}
	return rewrite(text, edits)
}

// RewriteSentinel does the same for the file that sentinel-config names.
func (s *Settings) RewriteSentinel(text []byte) []byte {
	c := s.Config()
	var edits []edit
	for _, name := range s.remembered() {
		if c.inSentinelFile(name) {
			edits = append(edits, c.sentinelEdit(name))
		}
	}
	return rewrite(text, edits)
}

// inSentinelFile reports whether the sentinel.conf, if there is one, decides the directive.
func (c *Config) inSentinelFile(name string) bool {
	return c.SentinelConfig != "" && strings.HasPrefix(name, "sentinel-")
}

// sentinelName is how a sentinel.conf writes one of our directives.
func sentinelName(name string) string {
	for theirs, ours := range ownPort {
		if ours == name {
			return theirs
		}
	}
	short := strings.TrimPrefix(name, "sentinel-")
	if _, ok := redisconf.FindSub(short); ok {
		return sentinelWord + " " + short
	}
	return short // tls-…
}

// edit replaces the lines that it matches by one, or removes them.
type edit struct {
	matches func(words []string) bool
	line    string // "" for none
}

// edit writes the value of a directive.
func (c *Config) edit(directive string) edit {
	names, value := c.written(directive)
	return edit{matches: named(names...), line: names[0] + " " + value}
}

// sentinelEdit does the same in a sentinel.conf, where the directive may have a name of two words.
func (c *Config) sentinelEdit(directive string) edit {
	name := sentinelName(directive)
	_, value := c.written(directive)
	return edit{matches: named(name), line: name + " " + value}
}

// written are the names of a directive, and its value as a file has it. In a file relative paths may begin at
// its dir, while those of CONFIG SET begin where the process is.
func (c *Config) written(directive string) (names []string, value string) {
	many := false
	if d := find(directive); d != nil {
		names, value, many = append([]string{d.Name}, d.Aliases...), d.kind.get(c), d.kind.multi()
		if path, err := filepath.Abs(value); d.kind.name() == pathKind && value != "" && err == nil {
			value = path
		}
	} else if f, ok := redisconf.Find(directive); ok {
		names, value, many = append([]string{f.Name}, strings.Fields(f.Alias)...), c.kept(f), f.Takes == redisconf.Words
	}
	words := []string{value}
	if parts, err := redisconf.Split(value); many && len(parts) > 0 && err == nil {
		words = parts // and no end of a line between them
	}
	return names, redisconf.Join(words...)
}

// named matches lines that begin with one of the names.
func named(names ...string) func(words []string) bool {
	return func(words []string) bool {
		return slices.ContainsFunc(names, func(name string) bool {
			first, second, two := strings.Cut(name, " ")
			return strings.EqualFold(words[0], first) && (!two || len(words) > 1 && strings.EqualFold(words[1], second))
		})
	}
}

// userEdits write the users, and remove others and requirepass.
func userEdits(users [][]string) []edit {
	var edits []edit
	for _, user := range users {
		edits = append(edits, edit{
			matches: func(words []string) bool {
				return strings.EqualFold(words[0], "user") && len(words) > 1 && len(user) > 0 && words[1] == user[0]
			},
			line: "user " + redisconf.Join(user...),
		})
	}
	return append(edits, edit{matches: named("user", "requirepass")})
}

// rewrite makes the edits. Of several edits that match a line the first counts.
func rewrite(text []byte, edits []edit) []byte {
	lines := slices.Collect(strings.Lines(string(text)))
	which := make([]int, len(lines)) // the edit that matches each line, -1 for none
	last := make([]int, len(edits))  // the line that gets the new value, -1 for the end
	for i := range last {
		last[i] = -1
	}
	for n, line := range lines {
		which[n] = -1
		words, err := redisconf.Split(strings.TrimPrefix(line, "\ufeff"))
		if err != nil || len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		if strings.EqualFold(words[0], "include") {
			for i := range last {
				last[i] = -1
			}
			continue
		}
		if which[n] = slices.IndexFunc(edits, func(e edit) bool { return e.matches(words) }); which[n] >= 0 {
			last[which[n]] = n
		}
	}
	var b strings.Builder
	for n, line := range lines {
		switch i := which[n]; {
		case i < 0:
			b.WriteString(line)
		case last[i] == n && edits[i].line != "":
			b.WriteString(edits[i].line + "\n")
		}
	}
	return []byte(appendEdits(b.String(), edits, last))
}

// rewritten stands above lines that CONFIG REWRITE has added.
const rewritten = "# Written by CONFIG REWRITE"

// appendEdits adds the lines that had no place in the text.
func appendEdits(text string, edits []edit, last []int) string {
	var added []string
	for i, e := range edits {
		if last[i] < 0 && e.line != "" {
			added = append(added, e.line)
		}
	}
	if len(added) == 0 {
		return text
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	if !strings.Contains(text, rewritten) {
		text += rewritten + "\n"
	}
	return text + strings.Join(added, "\n") + "\n"
}

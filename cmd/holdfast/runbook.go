package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/docs"
)

// packageDocs is where the packages install the documents that the runbook links to.
const packageDocs = "/usr/share/doc/holdfast/"

func (p program) runbookCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "runbook [ENTRY | ALERT | TEXT]",
		Short: "Print or search the troubleshooting guide",
		Long: `Print the runbook entry that best matches a heading, an alert name, or TEXT such as an
error message or a log line. Without arguments, list the entries.`,
		Example: `  holdfast runbook disk full
  holdfast runbook HoldfastNoMaster
  holdfast runbook READONLY`,
		DisableFlagParsing:    true, // TEXT may contain dashes
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			query := strings.Join(args, " ")
			if query == "-h" || query == "--help" {
				return cmd.Help()
			}
			if query != "" {
				return p.searchRunbook(query)
			}
			cmd.Printf("%s\nEntries:\n", cmd.UsageString())
			p.listEntries(runbookEntries(docs.Runbook))
			return nil
		},
	}
}

// searchRunbook prints the entry that best matches query, or lists the candidates if several match
// equally well.
func (p program) searchRunbook(query string) error {
	switch found := bestEntries(runbookEntries(docs.Runbook), query); len(found) {
	case 0:
		return fmt.Errorf(`no match for '%s'; try fewer words, or run "holdfast runbook" to list the entries`, query)
	case 1:
		fmt.Fprint(p.stdout, found[0].render())
	default:
		fmt.Fprintln(p.stdout, "Several entries match:")
		p.listEntries(found)
	}
	return nil
}

func (p program) listEntries(entries []runbookEntry) {
	for _, e := range entries {
		fmt.Fprintln(p.stdout, "  holdfast runbook", docs.Anchor(e.heading))
	}
}

// runbookEntry is a Markdown heading and the text up to the next one.
type runbookEntry struct {
	heading, body string
	// index holds the normalized parts of the entry.
	index struct {
		heading, symptoms, body string
		messages                []string // quoted messages and alert names
	}
}

func newRunbookEntry(heading, body string) runbookEntry {
	e := runbookEntry{heading: heading, body: body}
	text := markdownLink.ReplaceAllString(body, "$1")
	symptoms, _, _ := strings.Cut(text, "\n\n")
	e.index.heading, e.index.symptoms, e.index.body = normalize(heading), normalize(symptoms), normalize(text)
	for _, quoted := range quotedMessage.FindAllString(text, -1) {
		e.index.messages = append(e.index.messages, normalize(quoted))
	}
	return e
}

var (
	entryHeading = regexp.MustCompile(`(?m)^##+ (.*)\n`)
	markdownLink = regexp.MustCompile(`\[([^\]]+)\]\(([^)]+)\)`)
	// quotedMessage matches a Holdfast message, which is in quotation marks; an alert name; or
	// an error from other software, which is in italics.
	quotedMessage = regexp.MustCompile("\"[^\"]+\"|`Holdfast\\w+`|\\b_[^_]+_\\b")
	// inflection matches the word endings that searches ignore.
	inflection = regexp.MustCompile(`(\w{3,}?)(?:ing|ed|es|e|s)\b`)
)

// runbookEntries splits a Markdown document into entries, omitting headings that have no text.
func runbookEntries(markdown string) (entries []runbookEntry) {
	bodies := entryHeading.Split(markdown, -1)[1:]
	for i, m := range entryHeading.FindAllStringSubmatch(markdown, -1) {
		if body := strings.TrimSpace(bodies[i]); body != "" {
			entries = append(entries, newRunbookEntry(m[1], body))
		}
	}
	return entries
}

// render formats the entry for a terminal, turning its links into footnotes.
func (e runbookEntry) render() string {
	var targets []string
	body := markdownLink.ReplaceAllStringFunc(e.body, func(link string) string {
		m := markdownLink.FindStringSubmatch(link)
		if !slices.Contains(targets, m[2]) {
			targets = append(targets, m[2])
		}
		return fmt.Sprintf("%s [%d]", m[1], slices.Index(targets, m[2])+1)
	})
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n\n%s\n", e.heading, body)
	if len(targets) > 0 {
		b.WriteString("\n")
	}
	for i, target := range targets {
		if file, anchor, _ := strings.Cut(target, "#"); file == "" {
			fmt.Fprintf(&b, "[%d] holdfast runbook %s\n", i+1, anchor)
		} else {
			fmt.Fprintf(&b, "[%d] %s\n    or docs/%s in the source tree\n", i+1, packageDocs+file, target)
		}
	}
	return b.String()
}

// bestEntries returns the entries that match query best, in document order. The query may also be
// a link to an entry.
func bestEntries(entries []runbookEntry, query string) (best []runbookEntry) {
	if _, anchor, ok := strings.Cut(query, "runbook.md#"); ok {
		query = anchor
	}
	if query = normalize(query); strings.TrimSpace(query) == "" {
		return nil
	}
	top := 1
	for _, e := range entries {
		switch score := e.score(query); {
		case score > top:
			top, best = score, []runbookEntry{e}
		case score == top:
			best = append(best, e)
		}
	}
	return best
}

// Match scores, from weakest to strongest.
const (
	noMatch = iota
	wordsInBody
	phraseInBody
	wordsInSymptoms
	phraseInSymptoms
	wordsInHeading
	wholeMessage // plus the length of the message, so that the most specific one wins
	wholeHeading = 1 << 20
)

// score rates how well the entry matches a normalized query.
func (e runbookEntry) score(query string) int {
	heading, symptoms, body := e.index.heading, e.index.symptoms, e.index.body
	message := longestMessage(e.index.messages, query)
	switch {
	case heading == query:
		return wholeHeading
	case message > 0:
		return wholeMessage + message
	case containsWords(heading, query), containsWords(query, heading):
		return wordsInHeading
	case strings.Contains(symptoms, query):
		return phraseInSymptoms
	case containsWords(heading+symptoms, query):
		return wordsInSymptoms
	case strings.Contains(body, query):
		return phraseInBody
	case containsWords(heading+body, query):
		return wordsInBody
	}
	return noMatch
}

// longestMessage returns the length of the longest message that query contains, or 0. This finds
// the entry for a pasted log line despite its timestamp and fields.
func longestMessage(messages []string, query string) (longest int) {
	for _, message := range messages {
		if strings.Contains(query, message) {
			longest = max(longest, len(message))
		}
	}
	return longest
}

// containsWords reports whether each word of query is a prefix of a word in text. Both arguments
// must be normalized.
func containsWords(text, query string) bool {
	return !slices.ContainsFunc(strings.Fields(query), func(word string) bool { return !strings.Contains(text, " "+word) })
}

// normalize returns the words of text in lower case and without inflections or punctuation, with a
// space before and after each word.
func normalize(text string) string {
	words := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	return " " + inflection.ReplaceAllString(strings.Join(words, " "), "$1") + " "
}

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

func (p program) runbookCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "runbook [SECTION | TEXT]",
		Short: "Print or search the troubleshooting guide",
		Long: `Print a section of the runbook, or search it for TEXT such as an error message or
a log line. Without arguments, list the sections.`,
		Example: `  holdfast runbook no-master
  holdfast runbook READONLY`,
		DisableFlagParsing:    true, // TEXT may contain dashes
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			wanted := strings.Join(args, " ")
			if wanted == "-h" || wanted == "--help" {
				return cmd.Help()
			}
			if wanted != "" {
				return p.searchRunbook(wanted)
			}
			cmd.Printf("%s\nSections:\n", cmd.UsageString())
			p.printSections(sections(docs.Runbook))
			return nil
		},
	}
}

// searchRunbook prints the section whose name is wanted or, if there is none, looks for sections
// that contain that text.
func (p program) searchRunbook(wanted string) error {
	var found []section
	for _, s := range sections(docs.Runbook) {
		switch {
		case s.name == anchor(wanted):
			fmt.Fprint(p.stdout, s.text)
			return nil
		case s.matches(normalize(wanted)):
			found = append(found, s)
		}
	}
	switch len(found) {
	case 0:
		return fmt.Errorf(`no match for '%s'; try fewer words, or run "holdfast runbook" to list the sections`, wanted)
	case 1:
		fmt.Fprint(p.stdout, found[0].text)
	default:
		fmt.Fprintln(p.stdout, "Several sections match. Choose one:")
		p.printSections(found)
	}
	return nil
}

func (p program) printSections(sections []section) {
	for _, s := range sections {
		fmt.Fprintln(p.stdout, "  holdfast runbook", s.name)
	}
}

// section is a Markdown heading and the text up to the next one.
type section struct {
	name string // link anchor
	text string
}

// matches reports whether the section contains the search text, or quotes a message that is part of
// the search text. The second case handles whole log lines, which include variable parts such as
// names and numbers.
func (s *section) matches(wanted string) bool {
	text := normalize(s.text)
	return strings.Contains(text, wanted) || slices.ContainsFunc(quotation.FindAllStringSubmatch(text, -1), func(m []string) bool {
		return strings.Contains(wanted, m[1])
	})
}

// quotation matches a quoted message of at least two words.
var quotation = regexp.MustCompile(`"([^" ]+ [^"]+)"`)

// sections returns the non-empty sections of a Markdown document.
func sections(markdown string) (list []section) {
	var s section
	hasText, code := false, false
	end := func() {
		if hasText && s.name != "" {
			list = append(list, s)
		}
	}
	for line := range strings.Lines(markdown) {
		text := strings.TrimSpace(line)
		if strings.HasPrefix(text, "```") {
			code = !code
		}
		if !code && strings.HasPrefix(line, "##") {
			end()
			s, hasText = section{anchor(strings.TrimLeft(text, "# ")), line}, false
			continue
		}
		s.text += line
		hasText = hasText || text != ""
	}
	end()
	return list
}

// anchor returns the link anchor for a heading.
func anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || unicode.IsLetter(r) || unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

// normalize converts text to lowercase and collapses whitespace.
func normalize(text string) string { return strings.ToLower(strings.Join(strings.Fields(text), " ")) }

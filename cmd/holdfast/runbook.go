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
			p.list(sections(docs.Runbook))
			return nil
		},
	}
}

// searchRunbook prints the section with the given name, or else the sections that mention wanted.
func (p program) searchRunbook(wanted string) error {
	var found []section
	for _, s := range sections(docs.Runbook) {
		switch {
		case s.name == linkTo(wanted):
			fmt.Fprint(p.stdout, s.text)
			return nil
		case s.explains(flat(wanted)):
			found = append(found, s)
		}
	}
	switch len(found) {
	case 0:
		return fmt.Errorf(`no match for '%s'; try fewer words, or run "holdfast runbook" to list the sections`, wanted)
	case 1:
		fmt.Fprint(p.stdout, found[0].text)
	default:
		fmt.Fprintln(p.stdout, "Several sections say that. Choose one:")
		p.list(found)
	}
	return nil
}

func (p program) list(sections []section) {
	for _, s := range sections {
		fmt.Fprintln(p.stdout, "  holdfast runbook", s.name)
	}
}

// section is a heading with what follows it, up to the next one.
type section struct {
	name string // as links have it
	text string
}

// explains reports whether the section has a text, or quotes a part of it: lines of the log also have
// names and numbers.
func (s *section) explains(wanted string) bool {
	text := flat(s.text)
	return strings.Contains(text, wanted) || slices.ContainsFunc(quotation.FindAllStringSubmatch(text, -1), func(m []string) bool {
		return strings.Contains(wanted, m[1])
	})
}

// quotation is what the runbook quotes of the program: at least two words.
var quotation = regexp.MustCompile(`"([^" ]+ [^"]+)"`)

// sections are those of a Markdown document that say something.
func sections(markdown string) (list []section) {
	var s section
	said, code := false, false
	end := func() {
		if said && s.name != "" {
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
			s, said = section{linkTo(strings.TrimLeft(text, "# ")), line}, false
			continue
		}
		s.text += line
		said = said || text != ""
	}
	end()
	return list
}

// linkTo is what a link to a heading has behind its "#".
func linkTo(heading string) string {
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

// flat is a text in which line breaks and capitals make no difference.
func flat(text string) string { return strings.ToLower(strings.Join(strings.Fields(text), " ")) }

package command

// Internals exported for external tests.
var (
	ParseFloat  = parseFloat
	FormatFloat = formatFloat
	ParseCursor = parseCursor
	ParseDouble = parseDouble
)

package command

// Internals exported for external tests.
var (
	ParseFloat  = parseFloat
	FloatText   = floatText
	ParseCursor = parseCursor
	ParseDouble = parseDouble
)

package command

// Parts that tests outside the package try directly.
var (
	ParseFloat  = parseFloat
	FloatText   = floatText
	ParseCursor = parseCursor
	ParseDouble = parseDouble
)

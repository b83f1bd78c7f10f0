package page

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
)

// chart is a grid of panels with a common title and legend.
type chart struct {
	title, note string
	run         Run
	columns     int
	panels      []*panel
}

// panel is a horizontal bar chart if it has bars, and otherwise a line chart whose x axis is
// logarithmic.
type panel struct {
	title     string
	bars      []bar
	reference float64 // value at which a line crosses the chart; 0 for none
	points    []point // in order of x for each system
	xLabel    string
}

// bar is one figure. Consecutive bars of the same group share a label.
type bar struct {
	group, system, text string
	value               float64
	low, high           float64 // range of the measurements; equal if there is none
}

type point struct {
	system string
	x, y   float64
}

// panel returns the panel with the given title, adding it if necessary.
func (c *chart) panel(title string) *panel {
	p := find(c.panels, func(p *panel) bool { return p.title == title })
	if p == nil {
		p = &panel{title: title}
		c.panels = append(c.panels, p)
	}
	return p
}

// Dimensions in pixels.
const (
	chartWidth = 840.0
	margin     = 20.0
	charWidth  = 7.0 // a generous mean, because the viewer chooses the font
	plotHeight = 180.0
)

// style gives a chart its own background, so that the chart is legible even if the viewer's color
// scheme differs from that of the surrounding page.
const style = `<style>
text { font: 12px system-ui, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 16px; font-weight: 600 } .heading { font-weight: 600 }
.muted { fill: #59636e } .end { text-anchor: end } .middle { text-anchor: middle }
.paper { fill: #fff; stroke: #d1d9e0 } .grid { stroke: #d1d9e0 } .ink { stroke: #59636e }
@media (prefers-color-scheme: dark) {
text { fill: #f0f6fc } .muted { fill: #9198a1 }
.paper { fill: #0d1117; stroke: #3d444d } .grid { stroke: #3d444d } .ink { stroke: #c9d1d9 }
}
</style>
`

// canvas accumulates the elements of a chart.
type canvas struct {
	strings.Builder
	systems []string // in legend order
}

// color returns the color of a system. The colors work on light and dark backgrounds, and differ in
// more than their shares of red and green.
func (v *canvas) color(system string) string {
	colors := []string{"#2f81f7", "#e0662f", "#d4a72c", "#8c959f", "#bf7af0", "#2aa198"}
	return colors[slices.Index(v.systems, system)%len(colors)]
}

func (v *canvas) text(x, y float64, class, text string) {
	fmt.Fprintf(v, "<text x=\"%.0f\" y=\"%.0f\" class=%q>%s</text>\n", x, y, class, html.EscapeString(text))
}

func (v *canvas) line(x1, y1, x2, y2 float64, class string) {
	fmt.Fprintf(v, "<path d=\"M%.1f %.1fL%.1f %.1f\" class=%q/>\n", x1, y1, x2, y2, class)
}

func (v *canvas) rect(x, y, width, height float64, system string) {
	fmt.Fprintf(v, "<rect x=\"%.1f\" y=\"%.1f\" width=\"%.1f\" height=\"%.1f\" fill=%q/>\n", x, y, width, height, v.color(system))
}

func textWidth(s string) float64 { return charWidth * float64(utf8.RuneCountInString(s)) }

// svg returns the chart as an SVG document.
func (c chart) svg() string {
	v := &canvas{}
	v.text(margin, 30, "title", c.title)
	v.text(margin, 50, "muted", c.note)
	y := v.legend(c.panels, 62)
	width := (chartWidth - margin) / float64(c.columns)
	for row := range slices.Chunk(c.panels, c.columns) {
		top := y
		for i, p := range row {
			y = max(y, v.panel(p, margin+float64(i)*width, top, width-margin))
		}
	}
	v.text(margin, y+18, "muted", c.run.String())
	height := y + 32
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%.0[1]f" height="%.0[2]f" viewBox="0 0 %.0[1]f %.0[2]f" role="img">
<title>%[3]s</title>
%[4]s<rect x="0.5" y="0.5" width="%.0[5]f" height="%.0[6]f" rx="6" class="paper"/>
%[7]s</svg>
`, chartWidth, height, html.EscapeString(c.title), style, chartWidth-1, height-1, v.String())
}

// legend assigns the colors and draws the legend below y, unless every bar is labeled with its
// system. It returns the bottom of the legend.
func (v *canvas) legend(panels []*panel, y float64) float64 {
	needed := false
	for _, p := range panels {
		for _, b := range p.bars {
			v.systems, needed = appendNew(v.systems, b.system), needed || b.group != b.system
		}
		for _, pt := range p.points {
			v.systems, needed = appendNew(v.systems, pt.system), true
		}
	}
	if !needed {
		return y
	}
	x := margin
	for _, system := range v.systems {
		if x+textWidth(system)+2*margin > chartWidth {
			x, y = margin, y+20
		}
		v.rect(x, y+2, 12, 12, system)
		v.text(x+17, y+12, "", system)
		x += textWidth(system) + 36
	}
	return y + 22
}

// panel draws p with its top left corner at (x, y), and returns its bottom.
func (v *canvas) panel(p *panel, x, y, width float64) float64 {
	if p.title != "" {
		v.text(x, y+16, "heading", p.title)
		y += 20
	}
	if len(p.bars) > 0 {
		return v.bars(p, x, y, width)
	}
	return v.lines(p, x, y, width)
}

func (v *canvas) bars(p *panel, x, top, width float64) float64 {
	const gap = 8.0
	labels, texts, largest := 0.0, 0.0, math.SmallestNonzeroFloat32
	for _, b := range p.bars {
		labels, texts, largest = max(labels, textWidth(b.group)), max(texts, textWidth(b.text)), max(largest, b.value, b.high)
	}
	left := x + labels + gap
	at := func(value float64) float64 { return left + value/largest*(width-labels-texts-2*gap) }
	thickness := max(13, 22-float64(len(p.bars))/2)
	var shapes, figures canvas // drawn over the reference line, in this order
	shapes.systems = v.systems
	y := top
	for i, b := range p.bars {
		if i == 0 || p.bars[i-1].group != b.group {
			y += gap
			size := len(filter(p.bars, func(o bar) bool { return o.group == b.group }))
			v.text(left-gap, y+float64(size)*thickness/2+4, "end", b.group)
		}
		shapes.rect(left, y+1, at(b.value)-left, thickness-2, b.system)
		if b.low < b.high {
			shapes.line(at(b.low), y+thickness/2, at(b.high), y+thickness/2, "ink")
		}
		figures.text(at(max(b.value, b.high, p.reference))+gap/2+1, y+thickness/2+4, "", b.text)
		y += thickness
	}
	v.line(left, top+gap/2, left, y+gap/2, "ink")
	v.line(at(p.reference), top+gap/2, at(p.reference), y+gap/2, "ink")
	v.WriteString(shapes.String() + figures.String())
	return y + gap
}

func (v *canvas) lines(p *panel, x, y, width float64) float64 {
	left, right, top, bottom := x+42, x+width-10, y+12, y+12+plotHeight
	xMin, xMax, yMax := math.Inf(1), 0.0, p.reference
	for _, pt := range p.points {
		xMin, xMax, yMax = min(xMin, pt.x), max(xMax, pt.x), max(yMax, pt.y)
	}
	xAxis, yAxis := logAxis(xMin, xMax), linearAxis(yMax)
	atX := func(x float64) float64 { return left + xAxis.fraction(x)*(right-left) }
	atY := func(y float64) float64 { return bottom - yAxis.fraction(y)*plotHeight }
	for _, tick := range xAxis.ticks {
		v.line(atX(tick), top, atX(tick), bottom, "grid")
		v.text(atX(tick), bottom+16, "muted middle", fmt.Sprintf("%.6g", tick))
	}
	for _, tick := range yAxis.ticks {
		v.line(left, atY(tick), right, atY(tick), "grid")
		v.text(left-6, atY(tick)+4, "muted end", fmt.Sprintf("%.6g", tick))
	}
	v.line(left, atY(p.reference), right, atY(p.reference), "ink")
	v.text((left+right)/2, bottom+33, "muted middle", p.xLabel)
	for _, system := range slices.Backward(v.systems) {
		var path []string
		for _, pt := range filter(p.points, func(pt point) bool { return pt.system == system }) {
			path = append(path, fmt.Sprintf("%.1f,%.1f", atX(pt.x), atY(pt.y)))
		}
		fmt.Fprintf(v, "<polyline points=%q fill=\"none\" stroke=%q stroke-width=\"2\" stroke-linejoin=\"round\"/>\n", strings.Join(path, " "), v.color(system))
	}
	return bottom + 42
}

// axis maps values to positions.
type axis struct {
	ticks    []float64
	fraction func(value float64) float64 // 0 at the start of the axis and 1 at its end
}

// linearAxis returns an axis from 0 to largest, with at most seven ticks at round numbers.
func linearAxis(largest float64) axis {
	const maxSteps = 6
	unit := math.Pow10(int(math.Floor(math.Log10(largest / maxSteps))))
	step := unit * find([]float64{1, 2, 5, 10, 20}, func(f float64) bool { return f*unit*maxSteps >= largest*0.99 })
	a := axis{fraction: func(value float64) float64 { return value / largest }}
	for i := 0.0; i*step <= largest*1.01; i++ {
		a.ticks = append(a.ticks, i*step)
	}
	return a
}

// logAxis returns an axis with a tick at each power of ten. It covers the given positive values.
func logAxis(smallest, largest float64) axis {
	low := math.Floor(math.Log10(smallest * 1.01))
	high := max(low+1, math.Ceil(math.Log10(largest*0.99)))
	a := axis{fraction: func(value float64) float64 { return (math.Log10(value) - low) / (high - low) }}
	for e := low; e <= high; e++ {
		a.ticks = append(a.ticks, math.Pow10(int(e)))
	}
	return a
}

// Package chart draws line charts with a shared horizontal axis as a self-contained SVG file that
// follows the viewer's light or dark color scheme.
package chart

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"math"
	"strings"
)

// Chart is a vertical stack of panels.
type Chart struct {
	Title, Subtitle string

	X      []float64
	XLabel string
	XLog   bool // logarithmic axis, with a tick at each X

	Panels []Panel
}

// Panel is a plot area with its own vertical axis.
type Panel struct {
	Title string // with the unit
	Log   bool
	Lines []Line
}

// Line has a value for each X of the chart; NaN leaves a gap.
type Line struct {
	Name string
	Y    []float64
}

// Layout, in SVG units. The right margin holds the line labels.
const (
	width      = 900
	left       = 64
	right      = 84
	head       = 76
	panelTop   = 30
	panelPlot  = 170
	panelTotal = panelTop + panelPlot + 34
)

//go:embed chart.svg
var text string

var svgTemplate = template.Must(template.New("chart").Parse(text))

type drawing struct {
	Chart
	Width, Height int
	Left, Right   int
	Foot          int
	Areas         []area
}

type area struct {
	Title       string
	Top, Bottom int
	Rows, Cols  []tick
	Lines       []path
}

type tick struct {
	At   float64
	Text string
}

type path struct {
	Class int
	Name  string
	D     string
	NameY float64
	Dots  []dot
}

type dot struct {
	X, Y float64
	Text string
}

// WriteSVG draws the chart.
func (c *Chart) WriteSVG(w io.Writer) error {
	d := drawing{Chart: *c, Width: width, Left: left, Right: width - right}
	x := newAxis(c.XLog, c.X)
	if c.XLog {
		x.ticks = c.X
	} else {
		x.to = c.X[len(c.X)-1]
	}
	for i := range c.Panels {
		d.Areas = append(d.Areas, c.area(&c.Panels[i], x, head+i*panelTotal))
	}
	d.Foot = head + len(c.Panels)*panelTotal
	d.Height = d.Foot + 14
	return svgTemplate.Execute(w, d)
}

func (c *Chart) area(p *Panel, x axis, top int) area {
	a := area{Title: p.Title, Top: top + panelTop, Bottom: top + panelTop + panelPlot}
	var all []float64
	for _, l := range p.Lines {
		all = append(all, l.Y...)
	}
	y := newAxis(p.Log, all)
	across := func(v float64) float64 { return left + x.place(v)*(width-left-right) }
	up := func(v float64) float64 { return float64(a.Bottom) - y.place(v)*panelPlot }
	for _, v := range y.ticks {
		a.Rows = append(a.Rows, tick{up(v), compact(v)})
	}
	for _, v := range x.ticks {
		if v >= x.from && v <= x.to {
			a.Cols = append(a.Cols, tick{across(v), compact(v)})
		}
	}
	free := math.Inf(1) // labels are placed from the lowest line up, without overlapping
	for i, l := range p.Lines {
		one := path{Class: i, Name: l.Name, NameY: float64(a.Bottom)}
		var d strings.Builder
		pen := "M"
		for j, v := range l.Y {
			if math.IsNaN(v) {
				pen = "M"
				continue
			}
			px := across(c.X[j])
			py := up(v)
			fmt.Fprintf(&d, "%s%.1f %.1f", pen, px, py)
			pen = "L"
			one.NameY = py
			if len(l.Y) <= 30 {
				one.Dots = append(one.Dots, dot{px, py, fmt.Sprintf("%s: %s", compact(c.X[j]), compact(v))})
			}
		}
		one.D = d.String()
		one.NameY = min(one.NameY, free-14)
		free = one.NameY
		a.Lines = append(a.Lines, one)
	}
	return a
}

// axis maps values to 0..1.
type axis struct {
	log      bool
	from, to float64
	ticks    []float64
}

// newAxis returns an axis that covers the values. A linear axis starts at 0; a logarithmic one ignores
// values that are not positive.
func newAxis(log bool, values []float64) axis {
	low := math.Inf(1)
	high := 0.0
	for _, v := range values {
		if v > 0 {
			low = min(low, v)
			high = max(high, v)
		}
	}
	if high == 0 {
		low = 1
		high = 1
	}
	if !log {
		step := niceCeil(high / 4)
		a := axis{to: step * math.Ceil(high/step-1e-9)}
		for v := 0.0; v <= a.to+step/2; v += step {
			a.ticks = append(a.ticks, v)
		}
		return a
	}
	a := axis{log: true, from: math.Pow(10, math.Floor(math.Log10(low)+1e-9)), to: math.Pow(10, math.Ceil(math.Log10(high)-1e-9))}
	if a.to <= a.from {
		a.to = a.from * 10
	}
	for v := a.from; v <= a.to*1.01; v *= 10 {
		a.ticks = append(a.ticks, v)
	}
	return a
}

// niceCeil rounds v up to 1, 2 or 5 times a power of ten.
func niceCeil(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, n := range []float64{1, 2, 5} {
		if n*unit >= v*(1-1e-9) {
			return n * unit
		}
	}
	return 10 * unit
}

func (a axis) place(v float64) float64 {
	if a.log {
		return max(0, math.Log(max(v, a.from)/a.from)/math.Log(a.to/a.from))
	}
	if a.to == a.from {
		return 0
	}
	return (v - a.from) / (a.to - a.from)
}

// compact formats a number with three significant digits and a k or M suffix.
func compact(v float64) string {
	switch {
	case v >= 1e6:
		return fmt.Sprintf("%.3gM", v/1e6)
	case v >= 1e4:
		return fmt.Sprintf("%.3gk", v/1e3)
	case v >= 1000:
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}

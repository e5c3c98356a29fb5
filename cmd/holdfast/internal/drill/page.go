package drill

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"regexp"
	"strings"
	"sync"
	"time"
)

//go:embed report.html
var pageText string

var page = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("report").Funcs(template.FuncMap{
		"warnings":  (*Report).warnings,
		"findings":  func(r *Report) []string { return r.findings },
		"options":   func(r *Report) *options { return r.options },
		"skipped":   func(r *Report) []skipped { return r.skipped },
		"others":    func(r *Report) *otherClients { return r.others },
		"transfers": func(r *Report) *transfers { return r.transfers },
		"evidence":  func(r *Result) []*evidence { return r.evidence },
		"untested":  (*Result).passedUntested,
		"outcome":   (*Result).outcome,
		"classify":  classify, "color": color, "markFlags": markFlags,
	}).Parse(pageText))
})

var flagPattern = regexp.MustCompile(`--[a-z][a-z-]*( [0-9][0-9a-z.]*(:[0-9]+)?)?`)

// markFlags escapes text and marks each flag, with its value, as code, so that no line breaks in it.
func markFlags(text string) template.HTML {
	return template.HTML(flagPattern.ReplaceAllString(template.HTMLEscapeString(text), "<code>$0</code>"))
}

// color returns the CSS class of a verdict. Red is reserved for failures.
func color(v Verdict) string {
	switch v {
	case Passed:
		return "good"
	case Slow, Inconclusive:
		return "warn"
	}
	return "bad"
}

// WriteHTML writes the report as a self-contained HTML page.
func (r *Report) WriteHTML(w io.Writer) error { return page().Execute(w, r) }

// Timeline is the chart of one scenario: grants per 100 ms, with each fault shaded.
type Timeline struct {
	Width, Height int
	Bars          string // SVG path
	Faults        []shade
	Marks         []mark // ticks of the time axis
	Most          int    // peak grants per 100 ms
}

type shade struct {
	X, Width float64
	Title    string
}

type mark struct {
	X    float64 // percent of the width
	Text string
}

const (
	timelineWidth  = 1000
	timelineHeight = 140
)

// Timeline returns the scenario's chart.
func (r *Result) Timeline() Timeline {
	t := Timeline{Width: timelineWidth, Height: timelineHeight, Most: 1}
	for _, n := range r.Grants {
		t.Most = max(t.Most, n)
	}

	length := time.Duration(max(len(r.Grants), 1)) * binWidth
	x := func(at Millis) float64 { return float64(at) / float64(length) * timelineWidth }

	var path strings.Builder
	fmt.Fprintf(&path, "M0 %d", timelineHeight)
	for i, n := range r.Grants {
		y := float64(timelineHeight) * (1 - float64(n)/float64(t.Most))
		left := x(Millis(i) * Millis(binWidth))
		right := x(Millis(i+1) * Millis(binWidth))
		fmt.Fprintf(&path, "L%.1f %.1fL%.1f %.1f", left, y, right, y)
	}
	fmt.Fprintf(&path, "L%d %dZ", timelineWidth, timelineHeight)
	t.Bars = path.String()

	for _, f := range r.Faults {
		width := max(x(f.To)-x(f.From), 1) // so that even the shortest fault is visible
		title := fmt.Sprintf("%s, %v", f.Fault, f.To-f.From)
		t.Faults = append(t.Faults, shade{X: x(f.From), Width: width, Title: title})
	}

	// Choose the shortest step that fits into the axis at most 12 times.
	step := time.Second
	for _, longer := range []time.Duration{2, 5, 10, 30, 60, 120, 300, 600} {
		if length/step <= 12 {
			break
		}
		step = longer * time.Second
	}
	for at := time.Duration(0); at < length*9/10; at += step { // the last label needs space to its right
		t.Marks = append(t.Marks, mark{100 * float64(at) / float64(length), at.String()})
	}
	return t
}

// Picture is an HTML visualization of the linearizability check of one key.
type Picture struct{ Key, Page string }

// Pictures returns the visualizations for the keys whose history is not linearizable.
func (r *Result) Pictures() (all []Picture) {
	for _, v := range r.Violations {
		if text := r.pictures[v.Key]; v.Check == "linear" && text != "" {
			all = append(all, Picture{v.Key, text})
		}
	}
	return all
}

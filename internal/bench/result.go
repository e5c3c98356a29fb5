package bench

import (
	"fmt"
	"io"
	"math"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/holdfast-lock/holdfast/internal/bench/chart"
)

// Latency holds percentiles of the acquire latency, in milliseconds.
type Latency struct {
	P50  float64 `json:"lock_p50_ms"`
	P99  float64 `json:"lock_p99_ms"`
	P999 float64 `json:"lock_p999_ms"`
	Max  float64 `json:"lock_max_ms"`
}

// Result is what a run measured.
type Result struct {
	Seconds float64 `json:"seconds"`
	Pairs   int64   `json:"pairs"` // acquire and release pairs
	PerS    float64 `json:"pairs_per_s"`
	Latency
	Unfinished int64          `json:"unfinished"` // with a rate: due but not granted by the end
	Errors     int            `json:"errors"`
	Kinds      map[string]int `json:"error_kinds,omitempty"`
	Series     []Point        `json:"series,omitempty"`

	Times *hdrhistogram.Histogram `json:"-"` // microseconds
}

// Point is one interval of a run.
type Point struct {
	At   float64 `json:"at_s"` // end of the interval
	PerS float64 `json:"pairs_per_s"`
	Latency
}

// WriteHDR writes the latency distribution in milliseconds, in the text format that HdrHistogram's
// plotters read.
func (r *Result) WriteHDR(w io.Writer) error {
	_, err := r.Times.PercentilesPrint(w, 5, 1000)
	return err
}

// WritePlot draws throughput and latency over time as an SVG file.
func (r *Result) WritePlot(w io.Writer, title string) error {
	if len(r.Series) == 0 {
		return fmt.Errorf("the run was too short for a plot")
	}
	rate := chart.Line{Name: "locks/s"}
	lines := []chart.Line{{Name: "p50"}, {Name: "p99"}, {Name: "max"}}
	c := chart.Chart{
		Title:    title,
		Subtitle: fmt.Sprintf("%.0f lock+unlock/s; acquire latency: p50 %.2f ms, p99 %.2f ms, p99.9 %.2f ms, max %.2f ms", r.PerS, r.P50, r.P99, r.P999, r.Max),
		XLabel:   "seconds",
	}
	for _, p := range r.Series {
		c.X = append(c.X, p.At)
		rate.Y = append(rate.Y, p.PerS)
		for i, v := range []float64{p.P50, p.P99, p.Max} {
			if v == 0 { // no grants in this interval
				v = math.NaN()
			}
			lines[i].Y = append(lines[i].Y, v)
		}
	}
	c.Panels = []chart.Panel{
		{Title: "lock+unlock per second", Lines: []chart.Line{rate}},
		{Title: "acquire latency, ms", Log: true, Lines: lines},
	}
	return c.WriteSVG(w)
}

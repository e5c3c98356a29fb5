package chart

import (
	"math"
	"slices"
	"strings"
	"testing"
)

func TestAxis(t *testing.T) {
	for _, c := range []struct {
		log    bool
		values []float64
		ticks  []float64
	}{
		{false, []float64{0, 31000}, []float64{0, 10000, 20000, 30000, 40000}},
		{false, []float64{0.7}, []float64{0, 0.2, 0.4, 0.6, 0.8}},
		{false, []float64{0, 0}, []float64{0, 0.5, 1}},
		{true, []float64{0, 0.3, 42}, []float64{0.1, 1, 10, 100}},
		{true, []float64{10, 10, math.NaN()}, []float64{10, 100}},
	} {
		a := newAxis(c.log, c.values)
		if !slices.EqualFunc(a.ticks, c.ticks, func(a, b float64) bool { return math.Abs(a-b) < 1e-9 }) {
			t.Errorf("%v: marks at %v, want %v", c.values, a.ticks, c.ticks)
		}
		for _, v := range c.values {
			if p := a.place(v); !math.IsNaN(v) && (p < 0 || p > 1) {
				t.Errorf("%v of %v is outside the axis, at %v", v, c.values, p)
			}
		}
	}
}

// NaN leaves a gap in the line, and the file references no external resource.
func TestGap(t *testing.T) {
	c := Chart{Title: "t", X: []float64{1, 2, 3, 4, 5}, Panels: []Panel{{Lines: []Line{{"a", []float64{1, 2, math.NaN(), 2, 1}}}}}}
	var svg strings.Builder
	if err := c.WriteSVG(&svg); err != nil {
		t.Fatal(err)
	}
	_, d, _ := strings.Cut(svg.String(), ` d="`)
	d, _, _ = strings.Cut(d, `"`)
	if strings.Count(d, "M") != 2 || strings.Count(d, "L") != 2 || strings.Contains(d, "NaN") {
		t.Errorf("the line is %q", d)
	}
	if strings.Count(svg.String(), "http") != 1 || strings.Contains(svg.String(), "ZgotmplZ") {
		t.Errorf("the file is\n%s", &svg)
	}
}

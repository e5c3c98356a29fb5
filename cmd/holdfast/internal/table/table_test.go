package table

import (
	"slices"
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	tab := New("KEY", "N", "UNUSED", "NOTE").Elastic(0)
	tab.Add("jobs/nightly/report", 12, "", "a\tb")
	tab.Add("漢字")
	tab.DropIfAll("", "UNUSED", "NOTE")
	for columns, want := range map[int][]string{
		0:  {"KEY                  N   NOTE", `jobs/nightly/report  12  a\u{9}b`, "漢字                 -   -"},
		23: {"KEY         N   NOTE", `jobs/…port  12  a\u{9}b`, "漢字        -   -"},
		5:  {"KEY       N   NOTE", `jobs…ort  12  a\u{9}b`, "漢字      -   -"},
	} {
		if got := tab.Lines(columns); !slices.Equal(got, want) {
			t.Errorf("%d columns: got %q, want %q", columns, got, want)
		}
	}
}

func TestShortenWords(t *testing.T) {
	long := "a/" + strings.Repeat("x", 100) + "/z"
	for _, c := range []struct {
		text  string
		width int
		want  string
	}{
		{"broke " + long + " now", 0, "broke " + long + " now"},
		{"broke " + long + " now", 114, "broke " + long + " now"},
		{"broke " + long + " now", 34, "broke a/xxxxxxxxxx…xxxxxxxxx/z now"},
		{"broke " + long + " at last", 32, "broke a/xxxxxxxxx…xxxxxxxx/z …"},
		{strings.Repeat("word ", 100), 12, "word word …"},
	} {
		if got := ShortenWords(c.text, c.width); got != c.want {
			t.Errorf("width %d: %q, want %q", c.width, got, c.want)
		}
	}
}

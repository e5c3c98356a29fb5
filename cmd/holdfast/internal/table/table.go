// Package table renders every table of the command line, and fits text to the width of a terminal.
package table

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rivo/uniseg"

	"github.com/holdfast-lock/holdfast/internal/escape"
)

const (
	Gap        = 2 // between columns
	MinElastic = 8 // the width below which an elastic column is not shortened
)

// Table aligns cells by their width on a terminal, where a character such as 漢 takes two columns.
type Table struct {
	Blank   string // what an empty cell shows; "-" by default
	rows    [][]string
	elastic []int
}

// New returns a table with its first row.
func New(titles ...string) *Table { return &Table{Blank: "-", rows: [][]string{titles}} }

// Elastic names the columns, counted from 0, that may be shortened so that the others stay whole.
func (t *Table) Elastic(columns ...int) *Table {
	t.elastic = columns
	return t
}

// Add appends a row, formatting and escaping its cells. Missing cells are empty.
func (t *Table) Add(cells ...any) {
	row := make([]string, len(t.rows[0]))
	for i, cell := range cells {
		row[i] = escape.Text(fmt.Sprint(cell))
	}
	t.rows = append(t.rows, row)
}

// Drop removes the columns with these titles. They must lie to the right of the elastic ones.
func (t *Table) Drop(titles ...string) {
	for _, title := range titles {
		if i := slices.Index(t.rows[0], title); i >= 0 {
			for r, row := range t.rows {
				t.rows[r] = slices.Delete(row, i, i+1)
			}
		}
	}
}

// DropIfAll is Drop for those of the columns in which every cell is text.
func (t *Table) DropIfAll(text string, titles ...string) {
	for _, title := range titles {
		i := slices.Index(t.rows[0], title)
		if !slices.ContainsFunc(t.rows[1:], func(row []string) bool { return row[i] != text }) {
			t.Drop(title)
		}
	}
}

// widthOf returns the number of columns that text takes on a terminal. Splitting it into graphemes is slow, and needless
// for printable ASCII.
func widthOf(text string) int {
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		return uniseg.StringWidth(text)
	}
	return len(text)
}

// measure returns the width of each column and of the whole table.
func (t *Table) measure() (widths []int, total int) {
	widths = make([]int, len(t.rows[0]))
	total = Gap * (len(widths) - 1)
	for i := range widths {
		for _, row := range t.rows {
			widths[i] = max(widths[i], widthOf(row[i]))
		}
		total += widths[i]
	}
	return widths, total
}

// Width returns the number of columns that the table needs if nothing is shortened.
func (t *Table) Width() int {
	_, total := t.measure()
	return total
}

// Lines renders the rows. If columns is positive, the widest elastic columns are shortened to fit it.
func (t *Table) Lines(columns int) (lines []string) {
	widths, total := t.measure()
	for ; columns > 0 && total > columns && len(t.elastic) > 0; total-- {
		widest := slices.MaxFunc(t.elastic, func(a, b int) int { return widths[a] - widths[b] })
		if widths[widest] <= MinElastic {
			break
		}
		widths[widest]--
	}
	for _, row := range t.rows {
		var b strings.Builder
		for i, cell := range row {
			cell = Shorten(cmp.Or(cell, t.Blank), widths[i])
			b.WriteString(cell)
			if i < len(row)-1 {
				b.WriteString(strings.Repeat(" ", widths[i]-widthOf(cell)+Gap))
			}
		}
		lines = append(lines, b.String())
	}
	return lines
}

package command

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/rivo/uniseg"

	"github.com/holdfast-lock/holdfast/internal/escape"
)

const (
	columnGap = 2
	// minElastic is the width below which an elastic column is not shortened.
	minElastic = 8
	ellipsis   = "…"
)

// textTable aligns cells by their width on a terminal, where a character such as 漢 takes two columns.
type textTable struct {
	rows [][]string
	// elastic lists the columns that may be shortened so that the others stay whole.
	elastic []int
}

// add appends a row, escaping its cells. All rows have the same number of cells.
func (t *textTable) add(cells ...string) {
	for i, cell := range cells {
		cells[i] = escape.Text(cell)
	}
	t.rows = append(t.rows, cells)
}

// addOptionalColumn appends a column to a table with a header, unless all its cells would be empty. cell
// returns the text for each row below the header, counting from 0.
func (t *textTable) addOptionalColumn(title string, cell func(row int) string) {
	cells, used := []string{title}, false
	for i := range len(t.rows) - 1 {
		text := escape.Text(cell(i))
		cells, used = append(cells, cmp.Or(text, "-")), used || text != ""
	}
	if !used {
		return
	}
	for i := range t.rows {
		t.rows[i] = append(t.rows[i], cells[i])
	}
}

// measure returns the width of each column and of the whole table.
func (t *textTable) measure() (widths []int, total int) {
	widths = make([]int, len(t.rows[0]))
	total = columnGap * (len(widths) - 1)
	for i := range widths {
		for _, row := range t.rows {
			widths[i] = max(widths[i], uniseg.StringWidth(row[i]))
		}
		total += widths[i]
	}
	return widths, total
}

// fits reports whether nothing has to be shortened. If columns is 0 there is no limit.
func (t *textTable) fits(columns int) bool {
	_, total := t.measure()
	return columns == 0 || total <= columns
}

// lines renders the rows. If columns is positive, the widest elastic columns are shortened to fit it.
func (t *textTable) lines(columns int) (lines []string) {
	widths, total := t.measure()
	for ; columns > 0 && total > columns && len(t.elastic) > 0; total-- {
		widest := slices.MaxFunc(t.elastic, func(a, b int) int { return widths[a] - widths[b] })
		if widths[widest] <= minElastic {
			break
		}
		widths[widest]--
	}
	for _, row := range t.rows {
		var b strings.Builder
		for i, cell := range row {
			cell = shorten(cell, widths[i])
			b.WriteString(cell)
			if i < len(row)-1 {
				b.WriteString(strings.Repeat(" ", widths[i]-uniseg.StringWidth(cell)+columnGap))
			}
		}
		lines = append(lines, b.String())
	}
	return lines
}

// shorten replaces the middle of s with an ellipsis if s is wider than width. It keeps both ends, because
// long keys often share a prefix.
func shorten(s string, width int) string {
	if uniseg.StringWidth(s) <= width {
		return s
	}
	head, tail := cutAt(s, width/2)
	for excess := uniseg.StringWidth(head+ellipsis) + uniseg.StringWidth(tail) - width; excess > 0 && tail != ""; {
		var w int
		_, tail, w, _ = uniseg.FirstGraphemeClusterInString(tail, -1)
		excess -= w
	}
	return head + ellipsis + tail
}

// shortenWords escapes a sentence and makes it fit in width so that it still says what happened. It first
// shortens very long words, such as keys, and then drops words from the end. If width is not positive there
// is no limit.
func shortenWords(s string, width int) string {
	const wholeWord = len("255.255.255.255:65535,") // addresses and tokens are useless in part
	s = escape.Text(s)
	for limit := width; limit >= wholeWord && uniseg.StringWidth(s) > width; limit-- {
		words := strings.Split(s, " ")
		for i, word := range words {
			words[i] = shorten(word, limit)
		}
		s = strings.Join(words, " ")
	}
	if width > 0 && uniseg.StringWidth(s) > width {
		return wrap(s, width-2)[0] + " " + ellipsis
	}
	return s
}

// clip replaces the end of s with an ellipsis if s is wider than width.
func clip(s string, width int) string {
	if uniseg.StringWidth(s) <= width {
		return s
	}
	head, _ := cutAt(s, width-1)
	return head + ellipsis
}

// wrap escapes s and breaks it into lines of at most width columns, at spaces where possible. A width of
// 0 means no limit.
func wrap(s string, width int) (lines []string) {
	s = escape.Text(s)
	for width > 0 {
		head, tail := cutAt(s, width)
		if head == "" || tail == "" {
			break
		}
		if space := strings.LastIndexByte(head, ' '); space > 0 && tail[0] != ' ' {
			head = head[:space]
		}
		lines, s = append(lines, head), strings.TrimPrefix(s[len(head):], " ")
	}
	return append(lines, s)
}

// cutAt splits s after the last whole character that fits in width columns.
func cutAt(s string, width int) (head, tail string) {
	for tail = s; tail != ""; {
		_, rest, w, _ := uniseg.FirstGraphemeClusterInString(tail, -1)
		if width -= w; width < 0 {
			break
		}
		tail = rest
	}
	return s[:len(s)-len(tail)], tail
}

func writeLines(w io.Writer, lines []string) error {
	_, err := io.WriteString(w, strings.Join(lines, "\n")+"\n")
	return err
}

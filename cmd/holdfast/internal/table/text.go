package table

import (
	"sort"
	"strings"

	"github.com/rivo/uniseg"

	"github.com/holdfast-lock/holdfast/internal/escape"
)

const ellipsis = "…"

// Shorten replaces the middle of s with an ellipsis if s is wider than width. It keeps both ends, because
// long keys often share a prefix.
func Shorten(s string, width int) string {
	if widthOf(s) <= width {
		return s
	}
	head, tail := cutAt(s, width/2)
	for excess := widthOf(head+ellipsis) + widthOf(tail) - width; excess > 0 && tail != ""; {
		var w int
		_, tail, w, _ = uniseg.FirstGraphemeClusterInString(tail, -1)
		excess -= w
	}
	return head + ellipsis + tail
}

// ShortenWords escapes a sentence and makes it fit in width so that it still says what happened. It first
// shortens very long words, such as keys, and then drops words from the end. If width is not positive there
// is no limit.
func ShortenWords(s string, width int) string {
	const wholeWord = len("255.255.255.255:65535,") // addresses and tokens are useless in part
	s = escape.Text(s)
	if width <= 0 {
		return s
	}

	words := strings.Split(s, " ")
	var widths []int
	for _, word := range words {
		widths = append(widths, widthOf(word))
	}
	overflows := func(limit int) bool {
		total := len(words) - 1
		for _, w := range widths {
			total += min(w, limit)
		}
		return total > width
	}
	limit := max(sort.Search(width+1, overflows)-1, wholeWord)
	for i, word := range words {
		words[i] = Shorten(word, limit)
	}

	s = strings.Join(words, " ")
	if widthOf(s) > width {
		return Wrap(s, width-2)[0] + " " + ellipsis
	}
	return s
}

// Clip replaces the end of s with an ellipsis if s is wider than width.
func Clip(s string, width int) string {
	if widthOf(s) <= width {
		return s
	}
	head, _ := cutAt(s, width-1)
	return head + ellipsis
}

// Wrap escapes s and breaks it into lines of at most width columns, at spaces where possible. A width of
// 0 means no limit.
func Wrap(s string, width int) (lines []string) {
	s = escape.Text(s)
	for width > 0 {
		head, tail := cutAt(s, width)
		if head == "" || tail == "" {
			break
		}
		if space := strings.LastIndexByte(head, ' '); space > 0 && tail[0] != ' ' {
			head = head[:space]
		}
		lines = append(lines, head)
		s = strings.TrimPrefix(s[len(head):], " ")
	}
	return append(lines, s)
}

// cutAt splits s after the last whole character that fits in width columns.
func cutAt(s string, width int) (head, tail string) {
	for tail = s; tail != ""; {
		_, rest, w, _ := uniseg.FirstGraphemeClusterInString(tail, -1)
		width -= w
		if width < 0 {
			break
		}
		tail = rest
	}
	return s[:len(s)-len(tail)], tail
}

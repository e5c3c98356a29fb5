// Package escape keeps text that users choose, such as keys, labels and identities, from acting on the
// terminal or viewer that displays it.
//
// Every function escapes the same characters: the C0 and C1 controls, DEL, format characters such as
// bidirectional controls, line and paragraph separators, white space other than U+0020, and unassigned
// code points. Escaping is idempotent, so text may pass through several layers.
package escape

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Text returns s as one line for people to read. A hidden character becomes \u{1b}, and a byte that is
// not valid UTF-8 becomes \xff. Combining marks after the fourth in a row are escaped too, because a
// display would stack them over the neighbouring lines.
func Text(s string) string { return replace(s, "", maxMarks, textEscape) }

// Shorten replaces the middle of a text that is longer than limit bytes, at a cost that does not depend on its length. It
// keeps both ends, because a message that quotes a value has the cause before the value and the remedy after it.
func Shorten(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	head := strings.ToValidUTF8(s[:limit/2], "")
	tail := strings.ToValidUTF8(s[len(s)-limit/2:], "")
	return head + "…" + tail
}

// TextWriter returns a writer that escapes like [Text] but preserves newlines, tabs and marks. Each Write
// must consist of whole characters.
func TextWriter(w io.Writer) io.Writer { return writer{w, "\n\t", textEscape} }

// JSONWriter returns a writer for encoded JSON that replaces hidden characters with \uXXXX escapes. Such
// characters can occur only inside strings, so the result decodes to the same value. Each Write must
// consist of whole characters, as those of json.Encoder and slog.JSONHandler do.
func JSONWriter(w io.Writer) io.Writer { return writer{w, "\n\r\t", jsonEscape} }

// escapeFunc returns the replacement for char, which is a hidden character or one invalid byte.
type escapeFunc func(char string) string

func textEscape(char string) string {
	if !utf8.ValidString(char) {
		return fmt.Sprintf(`\x%02x`, char[0])
	}
	r, _ := utf8.DecodeRuneInString(char)
	return fmt.Sprintf(`\u{%x}`, r)
}

func jsonEscape(char string) (escaped string) {
	for _, unit := range utf16.Encode([]rune(char)) {
		escaped += fmt.Sprintf(`\u%04x`, unit)
	}
	return escaped
}

// maxMarks is the longest run of nonspacing marks that Unicode Technical Standard #39 expects in real text.
const maxMarks = 4

// replace escapes the invalid bytes of s, its hidden characters except those in keep, and runs of marks beyond markLimit.
func replace(s, keep string, markLimit int, escape escapeFunc) string {
	var b strings.Builder
	copied := 0
	marks := 0
	for i := 0; i < len(s); {
		if ' ' <= s[i] && s[i] <= '~' { // most text, and never escaped
			marks = 0
			i++
			continue
		}

		r, size := utf8.DecodeRuneInString(s[i:])
		marks++
		if r < 0x300 || !unicode.In(r, unicode.Mn, unicode.Me) {
			marks = 0
		}
		if (r == utf8.RuneError && size == 1) || marks > markLimit || (hidden(r) && !strings.ContainsRune(keep, r)) {
			b.WriteString(s[copied:i])
			b.WriteString(escape(s[i : i+size]))
			copied = i + size
		}
		i += size
	}
	if copied == 0 {
		return s
	}
	return b.String() + s[copied:]
}

func hidden(r rune) bool { return !unicode.IsGraphic(r) || (r != ' ' && unicode.IsSpace(r)) }

type writer struct {
	out    io.Writer
	keep   string
	escape escapeFunc
}

func (w writer) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.out, replace(string(p), w.keep, len(p), w.escape)); err != nil {
		return 0, err
	}
	return len(p), nil
}

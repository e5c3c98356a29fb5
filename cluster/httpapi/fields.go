package httpapi

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/wire"
)

// fields converts a request's fields to the wire protocol's types and keeps the first error. A field that
// is null counts as absent.
type fields struct {
	values map[string]any
	err    error
}

func (f *fields) failf(format string, args ...any) {
	if f.err == nil {
		f.err = fmt.Errorf(format, args...)
	}
}

func (f *fields) given(name string) bool { return f.values[name] != nil }

func (f *fields) require(name, what string) {
	if !f.given(name) {
		f.failf("%s is missing: pass %s", name, what)
	}
}

// scalar returns the text of a field that may be a string or a number.
func (f *fields) scalar(name string) string {
	switch v := f.values[name].(type) {
	case string:
		return strings.TrimSpace(v)
	case json.Number:
		return v.String()
	}
	f.failf("%s must be a number or a string", name)
	return ""
}

func (f *fields) text(name, fallback string, maxLen int) string {
	text, ok := f.values[name].(string)
	switch {
	case !f.given(name):
		return fallback
	case !ok:
		f.failf("%s must be a string: put it in double quotes", name)
	case len(text) > maxLen:
		f.failf("%s has %d bytes: use at most %d", name, len(text), maxLen)
	case strings.Contains(text, "\n"):
		f.failf("%s contains a newline: use a single line", name)
	case !utf8.ValidString(text):
		f.failf("%s is not valid UTF-8: convert it, or encode binary data as base64", name)
	}
	return text
}

func (f *fields) key() []byte {
	key := f.text("key", "", wire.MaxKeyLen)
	if key == "" {
		f.failf("key is missing or empty: pass the name of the lock, 1 to %d bytes", wire.MaxKeyLen)
	}
	return []byte(key)
}

func (f *fields) boolean(name string) bool {
	switch f.values[name] {
	case true, "true":
		return true
	case nil, false, "false":
	default:
		f.failf("%s must be true or false", name)
	}
	return false
}

func (f *fields) integer(name string, fallback, lowest, highest uint64) uint64 {
	if !f.given(name) {
		return fallback
	}
	text := f.scalar(name)
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n < lowest || n > highest {
		f.failf("%s is %s: use a whole number from %d to %d", name, web.Quote(text), lowest, highest)
	}
	return n
}

func (f *fields) token() uint64 {
	f.require("token", "the token that /v1/acquire returned")
	return f.integer("token", 0, 1, math.MaxUint64)
}

// cursor returns a number from an earlier response, or 0.
func (f *fields) cursor(name string) uint64 { return f.integer(name, 0, 0, math.MaxUint64) }

// millis returns a duration in milliseconds. It rounds up, so that no lease or delay is shorter than requested.
func (f *fields) millis(name string, fallback time.Duration, lowestMS, highestMS int64) uint32 {
	if !f.given(name) {
		return uint32(fallback.Milliseconds())
	}
	text := f.scalar(name)
	if number, ok := f.values[name].(json.Number); ok && strings.ContainsAny(text, "eE") {
		seconds, _ := number.Float64() // an overflow gives +Inf, which is refused below
		text = strconv.FormatFloat(seconds, 'f', 9, 64)
	}
	d, err := duration.Parse(web.Truncate(text, maxDurationLen))
	ms := (d + time.Millisecond - 1).Milliseconds()
	if err != nil || len(text) > maxDurationLen || ms < lowestMS || ms > highestMS {
		f.failf(`%s is %s: use %ds to %dh, in seconds or with a unit, such as 30 or "1m30s"`,
			name, web.Quote(text), lowestMS/1000, highestMS/time.Hour.Milliseconds())
	}
	return uint32(ms)
}

func millis(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }

// maxDurationLen bounds the work of parsing a duration.
const maxDurationLen = 64

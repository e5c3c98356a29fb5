package admin

import "github.com/holdfast-lock/holdfast/internal/escape"

// Visible escapes the characters in s that are invisible or that alter the display: control characters,
// terminal escape sequences and bidirectional overrides. Use it for keys, labels and values, which
// clients choose.
func Visible(s string) string { return escape.Text(s) }

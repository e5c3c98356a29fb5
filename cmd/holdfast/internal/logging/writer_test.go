package logging

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

// The notice must not go to the output directly, where it would be a line of text among JSON records.
func TestDroppedLinesAreReportedToTheCaller(t *testing.T) {
	reader, blocked := io.Pipe()
	notices := make(chan string, 1)
	w := NewWriter(blocked, func(format string, args ...any) { notices <- fmt.Sprintf(format, args...) })
	for range maxLogLines + 2 {
		fmt.Fprintln(w, "{}")
	}

	_ = reader.Close()
	if notice := <-notices; !strings.HasPrefix(notice, "dropped ") {
		t.Errorf("got the notice %q", notice)
	}
}

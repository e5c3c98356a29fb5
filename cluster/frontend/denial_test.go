package frontend

import (
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

func TestDenialFitsAReplyWhateverItNames(t *testing.T) {
	for _, filler := range []string{"k", "é", "\x1b", "\U000e0001"} {
		long := "start" + strings.Repeat(filler, wire.MaxKeyLen/len(filler))
		text := denialText("denied", long, long)
		_, err := wire.AppendReply(nil, &wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden, Text: []byte(text)})
		if err != nil || strings.Count(text, `"start`) != 2 || strings.Contains(text, "\x1b") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

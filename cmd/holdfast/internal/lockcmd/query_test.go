package lockcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/rivo/uniseg"

	"github.com/holdfast-lock/holdfast/client"
)

func TestQueryFitsATerminalWithoutCuttingValues(t *testing.T) {
	const label, value = "build-17.example.net/holdfast/14249", "postgres://10.0.0.5:5432/orders"
	info := newKeyInfo(strings.Repeat("key/", 30), client.Holders{List: []client.Holder{
		{Token: 395242693504614, Limit: 4, Label: label, Value: value, Remaining: 24 * time.Hour, Age: time.Minute},
		{Token: 395242693504615, Slot: 1, Shared: true, Released: true, Label: "\t"},
	}})
	if lines := stateLines(info, 0); len(lines) != 3 || !strings.HasPrefix(lines[1], info.Key) || !strings.HasSuffix(lines[1], value) {
		t.Errorf("without a terminal, want one whole line per holder: %q", lines)
	}
	lines := stateLines(info, 80)
	for _, line := range lines {
		if uniseg.StringWidth(line) > 80 {
			t.Errorf("too wide: %q", line)
		}
	}
	for _, want := range []string{label, value, "395242693504614", "released", "shared", ">=1m0s", `\u{9}`} {
		if !strings.Contains(strings.Join(lines, "\n"), want) {
			t.Errorf("%q is missing from %q", want, lines)
		}
	}
}

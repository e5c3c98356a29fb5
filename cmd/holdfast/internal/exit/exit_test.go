package exit

import (
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/fsm"
)

func TestOfKeepsARemedyWhole(t *testing.T) {
	key := strings.Repeat("k", fsm.MaxKeyLen)
	path := strings.Repeat("/directory", 100)
	for name, err := range map[string]error{
		"longest key":    Usagef("%q would be locked as a key; for the value, write --label 'x %[1]s'; for a key, write --key %[1]s", key),
		"long path":      Configf("cannot read %s; run chmod 640 %[1]s", path),
		"several errors": Configf("%s", strings.Repeat("--max-lease is 0s: use 1s or more, such as 10m\n", 60)),
	} {
		if got := Of(err).Text; got != err.Error() {
			t.Errorf("%s: the message was changed to %q", name, got)
		}
	}
}

func TestOfShortensAQuotedFile(t *testing.T) {
	for _, value := range []string{strings.Repeat("x", 1<<20), strings.Repeat("x ", 1<<19)} {
		got := Of(Configf("invalid name %q: use letters", value)).Text
		hasBothEnds := strings.HasPrefix(got, "invalid name") && strings.HasSuffix(got, "use letters")
		if len(got) > 2100 || !hasBothEnds {
			t.Errorf("got %d bytes: %.100s", len(got), got)
		}
	}
}

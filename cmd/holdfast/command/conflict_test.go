package command

import (
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
)

func TestConflictExitCodeSilencesOnlyAHeldKey(t *testing.T) {
	cmd := new(cobra.Command)
	conflict := newApp(nil, Streams{}).conflictFlag(cmd)
	if err := cmd.ParseFlags([]string{"-E", "0"}); err != nil {
		t.Fatal(err)
	}
	for err, want := range map[*client.Error]int{
		{Kind: client.ErrTimeout}:                                  0,
		{Kind: client.ErrTimeout, Cause: errors.New("never sent")}: ExitTimeout,
		{Kind: client.ErrUnavailable}:                              ExitUnavailable,
		{Kind: client.ErrIndeterminate}:                            ExitIndeterminate,
		{Kind: client.ErrBusy}:                                     ExitBusy,
	} {
		if code, text := exitStatus(conflict.apply(err, func(string) client.Holders { return client.Holders{} })); code != want || (text == "") != (want == 0) {
			t.Errorf("%v: code %d, want %d; message %q", err, code, want, text)
		}
	}
}

// A reader behind a waiting writer times out although only readers hold the key.
func TestTimeoutMentionsTheQueue(t *testing.T) {
	conflict := newApp(nil, Streams{}).conflictFlag(new(cobra.Command))
	for waiters, want := range []string{"shared); raise", "shared), with 1 waiter in its queue; raise", "with 2 waiters"} {
		holders := client.Holders{List: []client.Holder{{Token: 7, Shared: true}}, Waiters: waiters}
		err := conflict.apply(&client.Error{Kind: client.ErrTimeout}, func(string) client.Holders { return holders })
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%d waiters: %q does not contain %q", waiters, err, want)
		}
	}
}

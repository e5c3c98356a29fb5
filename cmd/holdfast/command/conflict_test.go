package command

import (
	"errors"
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
		if code, text := exitStatus(conflict.apply(err, func(string) []client.Holder { return nil })); code != want || (text == "") != (want == 0) {
			t.Errorf("%v: code %d, want %d; message %q", err, code, want, text)
		}
	}
}

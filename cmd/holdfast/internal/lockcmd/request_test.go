package lockcmd

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

func TestConflictExitCodeSilencesOnlyAHeldKey(t *testing.T) {
	env, cmd := cli.New(nil, nil, nil, nil), new(cobra.Command)
	r := requestFlags(env, cmd, 0, "")
	cli.Assemble(env, cmd)
	if err := cmd.ParseFlags([]string{"-E", "0"}); err != nil {
		t.Fatal(err)
	}
	for err, want := range map[*client.Error]int{
		{Kind: client.ErrTimeout}:       0,
		{Kind: client.ErrUnavailable}:   exit.Unavailable,
		{Kind: client.ErrIndeterminate}: exit.Indeterminate,
		{Kind: client.ErrBusy}:          exit.Busy,
	} {
		if e := exit.Of(r.explainConflict(err, func(string) holdersPage { return holdersPage{} })); e.Code != want || (e.Text == "") != (want == 0) {
			t.Errorf("%v: code %d, want %d; message %q", err, e.Code, want, e.Text)
		}
	}
}

// A reader behind a waiting writer times out although only readers hold the key.
func TestTimeoutMentionsTheQueue(t *testing.T) {
	r := &lockRequest{cmd: new(cobra.Command)}
	for waiters, want := range []string{"shared); raise", "shared), with 1 waiter in its queue; raise", "with 2 waiters"} {
		holders := client.Holders{List: []client.Holder{{Token: 7, Shared: true}}, Waiters: waiters}
		err := r.explainConflict(&client.Error{Kind: client.ErrTimeout}, func(string) holdersPage { return holdersPage{holders, len(holders.List)} })
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%d waiters: %q does not contain %q", waiters, err, want)
		}
	}
}

package command

import (
	"testing"

	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// A setting that the operator gave is obeyed even if its value is the default.
func TestGivenSnapshotSettingsAreStrict(t *testing.T) {
	for flag, want := range map[string][2]bool{
		"--snapshot-threshold=100": {false, false},
		"--snapshot-interval=10s":  {true, false},
		"--trailing-logs=81920":    {false, true},
	} {
		var c serveConfig
		table, flags := serveSettings(&c), pflag.NewFlagSet("serve", pflag.ContinueOnError)
		table.Bind(flags)
		if err := flags.Parse([]string{"--node-id=n1", "--data-dir=unused", "--peers=n1=127.0.0.1:7421", flag}); err != nil {
			t.Fatal(err)
		}
		if err := table.Load(settings.Sources{}); err != nil {
			t.Fatal(err)
		}
		if err := c.finish(); err != nil {
			t.Fatal(err)
		}
		if got := [2]bool{c.node.StrictSnapshotInterval, c.node.StrictTrailingLogs}; got != want {
			t.Errorf("%s: strict interval and trailing logs are %v, want %v", flag, got, want)
		}
	}
}

package datacmd

import (
	"bufio"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// newRebuildDir returns the hidden command behind --from-backup. It writes the backup on its standard input as a new data
// directory. Its caller has compared the backup with the nodes. Like "holdfast recover", it stores a pause by default.
func newRebuildDir(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:    "rebuild-dir NEW-DIR NODE PEER-ADDR",
		Hidden: true,
		Args:   cli.ExactArgs("NEW-DIR", "NODE", "PEER-ADDR"),
	}
	cfg := cluster.DefaultConfig()
	var pauseText string
	var noPause bool
	flags := env.Flags(cmd)
	flags.String(&pauseText, "pause", "duration", "Grant no new lock for this long, and not for the longest possible lease")
	flags.Bool(&noPause, "no-pause", "Grant at once")
	flags.Choice(&cfg.LogStore, "log-store", "Log store of the directory", cluster.LogStoreWAL, cluster.LogStoreBolt)
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		cfg.DataDir = args[0]
		cfg.NodeID = args[1]
		cfg.AdvertisePeerAddr, err = tcp.NormalizeEndpoint(args[2], tcp.DefaultPeerPort)
		if err != nil {
			return exit.Usagef("PEER-ADDR: %v", err)
		}
		pause, err := choosePause(pauseText, flags.FromFlag("pause"), noPause)
		if err != nil {
			return err
		}
		pause.isOutdated = true // a backup has not seen the leases that were first used after it

		m, table, err := backup.Read(bufio.NewReader(env.In))
		if err != nil {
			return err
		}
		syscall.Umask(0o077) // same as serve
		return cluster.Rebuild(cfg, m, table, pause.length(cluster.Recovered{LongestLease: m.LongestLease(), PauseLeft: m.PauseLeft()}))
	}
	return cmd
}

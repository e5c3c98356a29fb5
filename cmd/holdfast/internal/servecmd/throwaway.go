package servecmd

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// ThrowawayNode returns the configuration for "holdfast dev --throwaway", with its data in dir and its log on out.
func ThrowawayNode(env *cli.Env, dir string, args []string, out io.Writer) (node.Config, error) {
	cfg, err := throwawayConfig(dir, args)
	if err != nil {
		return node.Config{}, err
	}
	log := cfg.log.New(out, false)
	cfg.capSessions(cli.OpenFileLimit(), log)
	cfg.node.Version = env.Version
	cfg.node.Logger = log
	cfg.frontend.Logger = log
	err = cfg.security.open(cfg, log)
	return cfg.nodeConfig(log), err
}

// throwawayConfig parses the flags of "holdfast serve" in args. It reads neither the environment nor a
// configuration file, which may be those of a real node.
func throwawayConfig(dir string, args []string) (*serveConfig, error) {
	cfg := new(serveConfig)
	table := serveSettings(cfg)
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	cfg.node = node.LocalDefaults()
	cfg.log.Level = "error"
	table.Bind(flags)
	flags.SetOutput(io.Discard)
	flags.SetNormalizeFunc(cli.NormalizeFlag)
	if err := flags.Parse(args); err != nil {
		if bad, ok := errors.AsType[*settings.Error](err); ok {
			return nil, bad
		} else if errors.Is(err, pflag.ErrHelp) {
			return nil, exit.Usagef("see holdfast serve --help for the flags after \"--\"")
		}
		return nil, exit.Usagef("%v; see holdfast serve --help for the flags after \"--\"", err)
	}
	if flags.NArg() > 0 {
		return nil, exit.Usagef("unexpected argument %q; only flags of \"holdfast serve\" go after \"--\"", flags.Arg(0))
	}
	for _, s := range table.Rows() {
		chosen := strings.HasSuffix(s.Name, "-addr") || slices.Contains([]string{"config", "data-dir", "peers", "founders", "join-only"}, s.Name)
		if chosen && flags.Changed(s.Name) {
			return nil, exit.Usagef("--%s does not apply to --throwaway, which chooses the addresses and the directory: remove it, or use \"holdfast serve\"", s.Name)
		}
	}
	if err := table.Load(settings.Sources{}); err != nil {
		return nil, err
	}
	cfg.node.DataDir = dir
	cfg.node.PeerAddr = "127.0.0.1:7421" // only for validation: StartLocal replaces all addresses
	cfg.peers = []string{cfg.node.NodeID + "=" + cfg.node.PeerAddr}
	return cfg, cfg.finish()
}

package setupcmd

import (
	"cmp"
	"context"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recoverycli"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/bytesize"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// newRecoverHosts returns the hidden command behind "cluster.sh recover", whose help describes the flags.
func newRecoverHosts(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "recover-hosts", Hidden: true, Args: cobra.ArbitraryArgs}
	var flags recoverycli.Flags
	var dir string
	t := env.Flags(cmd)
	t.String(&dir, "dir", "dir", `Directory of "holdfast setup"`)
	flags.Declare(t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return exit.Usagef("unexpected %q: name the nodes in a flag and with commas, as in --lost n2,n3", args[0])
		}
		if err := flags.Check(); err != nil {
			return err
		}
		site := &sshSite{Operator: recoverycli.NewConsole(cmd.Context(), env), ctx: cmd.Context(), env: env, dir: dir}
		return failed(site.recoverCluster(flags))
	}
	return cmd
}

// sshSite is the recovery.Hosts of a setup directory. It reaches the hosts through cluster.sh.
type sshSite struct {
	recovery.Operator
	ctx     context.Context
	env     *cli.Env
	dir     string
	plan    plan
	configs map[string]string // each node's holdfast.yaml
	nodes   []recovery.Node   // as last seen, in the order of plan.nodes
}

func (s *sshSite) recoverCluster(flags recoverycli.Flags) error {
	if err := s.load(); err != nil {
		return err
	}
	r, err := flags.Resolve(s.plan.name, s.plan.names()[:len(s.nodes)])
	if err != nil {
		return err
	}
	r.Script = quote(currentScript(s.dir))
	return recoverycli.Exit(recovery.Run(recovery.OnHosts(s), r))
}

// load reads cluster.yaml. It also runs setup, so that a directory that cannot be updated fails before any node is stopped.
func (s *sshSite) load() (err error) {
	path := filepath.Join(s.dir, planFile)
	if missing(path) {
		return exit.Configf(`%s is missing: keep the script in the directory of "holdfast setup"`, path)
	}
	if err := s.setUp(); err != nil {
		return err
	}

	s.plan, err = loadPlan(path)
	if err != nil {
		return err
	}
	s.configs, err = s.plan.nodeConfigs(s.env, path)
	for _, n := range s.plan.nodes {
		config := s.configs[n.id]
		budget, _ := bytesize.Parse(configured(config, "memory-budget")) // 0 if it is unset
		lease, _ := duration.Parse(configured(config, "max-lease"))      // likewise
		s.nodes = append(s.nodes, recovery.Node{
			ID: n.id, DataDir: configuredDir(config), MemoryBudget: budget, MaxLease: cmp.Or(lease, fsm.MaxExtendedLease),
		})
	}
	return err
}

// setUp prints only the warnings, because the advice to push and start does not apply.
func (s *sshSite) setUp() error {
	return setUp(cli.New(s.env.Environ, nil, io.Discard, s.env.RawErr), s.dir, request{life: defaultLife})
}

func (s *sshSite) Save(l recovery.Lineage) error {
	path := filepath.Join(s.dir, planFile)
	text, err := textfile.Read(path)
	if err != nil {
		return err
	}
	text, err = withRecovery(text, l)
	if err != nil {
		return err
	}
	if err := writeFile(path, text, 0o600, -1, -1); err != nil {
		return err
	}
	s.Say("saved data-dir and join-only in %s", path)
	return s.setUp()
}

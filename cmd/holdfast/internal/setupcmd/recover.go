package setupcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// newRecoverHosts returns the hidden command behind "cluster.sh recover", whose help describes the flags.
func newRecoverHosts(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "recover-hosts", Hidden: true, Args: cobra.ArbitraryArgs}
	var r recovery.Request
	var dir, backupFile string
	t := env.Flags(cmd)
	t.String(&dir, "dir", "dir", `Directory of "holdfast setup"`)
	t.List(&r.Lost, "lost", "node,...", "Nodes whose data is gone for good")
	t.List(&r.Reverted, "reverted", "node,...", "Nodes whose data must not be used")
	t.String(&backupFile, "backup", "file", "Last backup, to compare with the survivor")
	t.Time(&r.Until, "no-grants-until", "End of the pause")
	t.Bool(&r.NoPause, "no-pause", "Grant new locks at once")
	t.Bool(&r.Confirmed, "yes", "Ask no questions")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return exit.Usagef("unexpected %q: name the nodes in a flag and with commas, as in --lost n2,n3", args[0])
		}
		if r.NoPause && !r.Until.IsZero() {
			return exit.Usagef("--no-pause contradicts --no-grants-until: give one of them")
		}
		site := &sshSite{ctx: cmd.Context(), env: env, dir: dir, answers: bufio.NewReader(env.In)}
		return failed(site.recoverCluster(r, backupFile))
	}
	return cmd
}

// sshSite is the recovery.Site of a setup directory. It reaches the hosts through cluster.sh.
type sshSite struct {
	ctx     context.Context
	env     *cli.Env
	dir     string
	answers *bufio.Reader
	plan    plan
	nodes   []recovery.Node // as last seen, in the order of plan.nodes
}

func (s *sshSite) recoverCluster(r recovery.Request, backupFile string) error {
	if err := s.load(); err != nil {
		return err
	}
	for _, id := range slices.Concat(r.Lost, r.Reverted) {
		if _, found := s.plan.node(id); !found {
			return exit.Usagef("unknown node %q: use any of %s", id, strings.Join(s.plan.names()[:len(s.nodes)], ", "))
		}
	}
	if backupFile != "" {
		b, err := s.readBackup(backupFile)
		if err != nil {
			return exit.Usagef("--backup: %v", err)
		}
		if b.Cluster != s.plan.name {
			return exit.Usagef("--backup: %s is of cluster %s: give the last backup of %s", backupFile, b.Cluster, s.plan.name)
		}
		r.Backups = append(r.Backups, b)
	}

	r.Script = quote(currentScript(s.dir))
	err := recovery.Run(s, r)
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(recovery.Refusal)):
		return exit.Configf("%v", err)
	}
	return exit.Errorf(exit.Failed, "%v; fix the cause, and repeat the command", err)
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
	configs, err := s.plan.nodeConfigs(s.env, path)
	for _, n := range s.plan.nodes {
		config := configs[n.id]
		s.nodes = append(s.nodes, recovery.Node{ID: n.id, DataDir: configuredDir(config), NoGrantsUntil: configuredPause(config)})
	}
	return err
}

// setUp prints only the warnings, because the advice to push and start does not apply.
func (s *sshSite) setUp() error {
	return setUp(cli.New(s.env.Environ, nil, io.Discard, s.env.RawErr), s.dir, request{life: defaultLife})
}

func (s *sshSite) Save(settings recovery.Settings) error {
	path := filepath.Join(s.dir, planFile)
	text, err := textfile.Read(path)
	if err != nil {
		return err
	}
	text, err = withRecovery(text, settings)
	if err != nil {
		return err
	}
	if err := writeFile(path, text, 0o600, -1, -1); err != nil {
		return err
	}
	s.Say("saved data-dir, join-only and the pause in %s", path)
	return s.setUp()
}

func (s *sshSite) Say(format string, args ...any) {
	fmt.Fprintln(s.env.Out, escape.Text(fmt.Sprintf(format, args...)))
}

func (s *sshSite) Confirm(question string) error {
	fmt.Fprintf(s.env.Out, "%s [yes/no] ", question)
	answer, _ := s.answers.ReadString('\n') // the end of the input is no consent
	if !cli.IsTerminal(s.env.In) {
		fmt.Fprintln(s.env.Out)
	}
	if slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
		return nil
	}
	return recovery.Refusal(`not confirmed: repeat the command, and answer "yes" or add --yes`)
}

package loadcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/devcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/drill"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/drillcheck"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// drillConfig holds the settings of "holdfast drill".
type drillConfig struct {
	drill.Config
	basePort int
	dataDir  string
	nodes    []string // name=address
	admins   []string
	report   string
	user     connect.Credentials

	defaultNodes bool // --nodes is not set
}

func newDrill(env *cli.Env) *cobra.Command {
	names, about := drill.Scenarios()
	var list strings.Builder
	everything := drill.Config{StopCmd: "{signal}", CutCmd: "cut", HealCmd: "heal"}
	for _, name := range everything.Possible() {
		fmt.Fprintf(&list, "  %-17s %s\n", name, about[name])
	}
	cfg := drillConfig{Config: drill.Config{Scenarios: names, Rounds: 5, Patience: time.Minute}, basePort: connect.DevBasePort, report: "holdfast-drill.html"}
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "Run a failover drill: inject faults and report the impact on clients",
		Long: `Kill, stop, pause and isolate nodes while clients use the cluster, check every
reply, and write a report as a self-contained HTML page and as JSON.

On a cluster that is in use, pass --production. The drill then begins with
"holdfast leader transfer --each", and faults one node at a time, only while all
voters are ready and other clients have renewed their locks. It pauses no node,
uses a light load, and stops at the first failed round. It needs every voter's
admin port. Add --max-expired, so that other clients' losses fail it too.

After an error or Ctrl-C, the drill reverts its faults and writes the report so
far. A second Ctrl-C exits at once, and prints the commands that are left to run.

The exit code is 0 if the verdict is "passed", and 1 after any other verdict or
an interrupt. A drill that cannot start, go on or write its report exits with one
of the general codes. 69 can thus follow a fault, as when --start-cmd fails, so
check "holdfast status". The other verdicts are:
  slow             no guarantee was broken, but a time budget was exceeded;
                   --allow extends the budget
  unavailable      requests failed, a long-running holder lost its lock
                   despite a quorum, the cluster did not recover, or an outage
                   let jobs overlap or left a finished job's key taken; in
                   production, also a voter that fails, and --max-expired
  inconclusive     a command did not cause its fault on the intended node, the
                   drill ended early, or a safety check ran out of time
  unsafe           a guarantee was broken

Scenarios:
` + list.String() + `
By default the drill uses the "holdfast dev" cluster on this machine. For any
other cluster, provide shell commands that stop and start its nodes:

  holdfast drill --stop-cmd 'docker compose kill -s {signal} {node}' \
    --start-cmd 'docker compose start {node}'
  holdfast drill --production \
    --nodes a=10.0.0.1:7420,b=10.0.0.2:7420,c=10.0.0.3:7420 \
    --stop-cmd 'ssh {node} sudo systemctl kill -s {signal} holdfast' \
    --start-cmd 'ssh {node} sudo systemctl start holdfast'

partition-leader runs only with --cut-cmd and --heal-cmd. long-outage is tested
only while automatic restarts are off (systemd: Restart=no).`,
		Args: cli.ExactArgs(),
	}
	t := env.Flags(cmd)
	t.Bool(&cfg.Production, "production", "Never take the quorum away, use a light load, and stop at the first failed round")
	var maxExpired string // a number would show a default of 0
	t.String(&maxExpired, "max-expired", "int", "With --production, stop and fail if more of other clients' grants expire; if not set, they are only reported")
	t.Bool(&cfg.SkipTransfers, "skip-transfers", "With --production, do not make each voter the leader before the first fault")
	t.List(&cfg.Scenarios, "scenarios", "name,...", "Scenarios to run, in order; if not set, all that the commands and --production allow")
	t.Int(&cfg.Rounds, "rounds", "Number of times to run each scenario")
	t.List(&cfg.nodes, "nodes", "name=host:port,...", "Name (substituted for {node}) and client address of every node; defaults to n1 to n3 on this machine")
	t.String(&cfg.StopCmd, "stop-cmd", "command", "Shell command that sends {signal} (TERM, KILL, STOP or CONT) to {node}; without {signal} it must stop the node gracefully")
	t.String(&cfg.StartCmd, "start-cmd", "command", "Shell command that starts {node}; must be safe to run if the node is already up")
	t.String(&cfg.CutCmd, "cut-cmd", "command", "Shell command that cuts {node} off from its peers, but not from clients; the cut should expire by itself")
	t.String(&cfg.HealCmd, "heal-cmd", "command", "Shell command that ends the cut of {node}; must be safe to run if there is none")
	t.Int(&cfg.basePort, "base-port", "The --base-port of the \"holdfast dev\" to use")
	t.String(&cfg.dataDir, "data-dir", "dir", "The --data-dir of the \"holdfast dev\" to use, if it was set")
	t.Duration(&cfg.Allow, "allow", "Extra time added to each scenario's time budgets, for slow disks and networks")
	t.Duration(&cfg.Patience, "patience", "Maximum time for the cluster to recover before the drill is aborted")
	t.Bool(&cfg.ExclusiveOnly, "exclusive-only", "Use no semaphores, read/write locks or delayed releases")
	t.String(&cfg.report, "report", "file", "Path of the HTML report; the JSON report gets the same name with .json")
	shared := settings.New()
	shared.Endpoints(&cfg.admins, "admin-endpoints",
		"Admin addresses of the nodes, for the checks of --production and the versions in the report; not needed with the default ports")
	shared.String(&cfg.ClusterName, "cluster-name", "name", "Refuse to use a cluster with any other name; a drill of \"holdfast dev\" ignores the variable")
	cfg.user.Flags(env, cmd, shared, nil)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if cfg.Credentials.Secret, err = cfg.user.Secret(); err != nil {
			return err
		}
		if cfg.Credentials.TLS, err = cfg.user.TLS(); err != nil {
			return err
		}
		if cfg.user.PlaintextSecret() && len(cfg.nodes) == 0 {
			return connect.SecretNeedsEndpoints("nodes")
		}
		if cmd.Flags().Changed("max-expired") {
			limit, err := strconv.Atoi(strings.TrimSpace(maxExpired))
			if err != nil {
				return exit.Usagef("--max-expired: %q is not a number of grants, such as 0", maxExpired)
			}
			cfg.MaxExpired = &limit
		}
		cfg.defaultNodes = len(cfg.nodes) == 0
		if cfg.defaultNodes && cfg.StopCmd == "" && cfg.CutCmd == "" {
			cfg.ignoreClusterVariables(shared)
		}
		return runDrill(env, cmd, cfg)
	}
	return cmd
}

// ignoreClusterVariables is for a drill of "holdfast dev". The variables may describe the operator's real cluster.
func (c *drillConfig) ignoreClusterVariables(shared *settings.Table) {
	if !shared.FromFlag("cluster-name") {
		c.ClusterName = ""
	}
	if !shared.FromFlag("admin-endpoints") {
		c.admins = nil
	}
}

func runDrill(env *cli.Env, cmd *cobra.Command, cfg drillConfig) error {
	if err := cfg.complete(cmd.Flags().Changed("scenarios")); err != nil {
		return err
	}
	cfg.Progress = env.Out
	cfg.DrillVersion = env.Version
	endpoints, _ := cfg.adminEndpoints()
	inspector := &drillcheck.Inspector{Admin: cfg.user.Admin(endpoints...), Nodes: len(cfg.Nodes)}
	cfg.Inspector = inspector
	if err := cfg.Check(); err != nil {
		return exit.Usagef("%v; see holdfast drill --help", err)
	}
	if cfg.Production && len(endpoints) == 0 {
		return exit.Usagef("--production needs the admin address of every voter: set --admin-endpoints")
	}
	if filepath.Ext(cfg.report) == ".json" {
		return exit.Usagef("--report %s: .json is reserved for the JSON report; give the HTML path, such as drill.html", cfg.report)
	}
	page, err := newResultFile(cfg.report)
	if err != nil {
		return exit.Usagef("--report: %v", err)
	}
	defer page.discard()
	ctx, stop := cli.Interruptible(cmd.Context())
	defer stop()
	if err := checkAccess(ctx, env, &cfg); err != nil {
		return err
	}
	if cfg.Production {
		if err := inspector.CheckAccess(ctx); err != nil {
			return exit.Errorf(exit.Refused, "a production drill must watch other clients' locks: %v", err)
		}
	}
	identify(ctx, &cfg)
	rep, err := runUntilSecondInterrupt(ctx, env, cfg.Config)
	if rep != nil {
		if failed := writeReport(rep, page, env.Out); failed != nil {
			return exit.Errorf(exit.Failed, "write the report: %v", errors.Join(failed, err))
		}
	}
	return drillOutcome(ctx, rep, err)
}

// drillOutcome turns the results of drill.Run into the command's.
func drillOutcome(ctx context.Context, rep *drill.Report, err error) error {
	switch {
	case ctx.Err() != nil:
		return exit.Errorf(exit.NotHeld, "the drill was interrupted")
	case errors.Is(err, client.ErrWrongCluster):
		return exit.Errorf(exit.Refused, "%v", err)
	case err != nil:
		return exit.Errorf(exit.Unavailable, "cannot run the drill: %v", err)
	}
	switch rep.Verdict() {
	case drill.Passed:
		return nil
	case drill.Slow, drill.Inconclusive:
		return exit.Errorf(exit.NotHeld, "%s", rep.Summary())
	}
	return exit.Errorf(exit.NotHeld, "the cluster failed the drill: %s", rep.Summary())
}

// writeReport writes the HTML report, and the JSON report next to it.
func writeReport(rep *drill.Report, page *resultFile, out io.Writer) error {
	if err := rep.WriteHTML(page); err != nil {
		return err
	}
	if err := page.finish(); err != nil || page.inPlace {
		return err
	}
	data := strings.TrimSuffix(page.path, filepath.Ext(page.path)) + ".json"
	if err := rep.WriteJSON(data); err != nil {
		return err
	}
	fmt.Fprintf(out, "report: %s and %s\n", page.path, data) // an interrupt may have ended the reader
	return nil
}

// sshUser matches the user in an item of --nodes whose name is a destination of ssh, as in root@a=10.0.0.1:7420.
var sshUser = regexp.MustCompile(`^[\w.-]+@([\w.-]+=)`)

// invalidNode returns the error for the first of these items of --nodes. An "@" in a name is no sign of a password.
func invalidNode(items []string) error {
	var withoutUsers []string
	for _, item := range items {
		withoutUsers = append(withoutUsers, sshUser.ReplaceAllString(item, "$1"))
	}
	err := fmt.Errorf("%q is not name=host:port", items[0])
	return redact.AddressError(err, "use name=host:port, without credentials or options", withoutUsers...)
}

// complete fills in the defaults: the nodes and the stop and start commands of a "holdfast dev".
func (c *drillConfig) complete(scenariosSet bool) error {
	if len(c.nodes) == 0 {
		for i, addr := range connect.DevAddrs(c.basePort, connect.ClientPort) {
			c.nodes = append(c.nodes, "n"+strconv.Itoa(i+1)+"="+addr)
		}
	}
	for i, text := range c.nodes {
		name, addr, ok := strings.Cut(text, "=")
		_, _, err := net.SplitHostPort(addr)
		isHostPort := err == nil && !strings.Contains(addr, "@") // user:password@host splits too
		if !ok || name == "" || !isHostPort {
			return exit.Usagef("--nodes: %v", invalidNode(c.nodes[i:]))
		}
		c.Nodes = append(c.Nodes, drill.Node{Name: name, Addr: addr})
	}
	if err := connect.NormalizeAdmins(c.admins); err != nil {
		return err
	}
	switch {
	case (c.StopCmd == "") != (c.StartCmd == ""):
		return exit.Usagef("--stop-cmd and --start-cmd must be set together")
	case c.StopCmd == "":
		dir, err := devcmd.DirName(c.basePort, c.dataDir)
		if err != nil {
			return exit.Usagef("--data-dir: %v", err)
		}
		exe, err := os.Executable() // not /proc/self/exe, which would refer to the shell
		if err != nil {
			return exit.Errorf(exit.Failed, "locate the holdfast executable: %v", err)
		}
		dev := cli.ShellQuote(exe) + " dev %s --data-dir " + cli.ShellQuote(dir)
		c.StopCmd = fmt.Sprintf(dev, "stop {node} --signal {signal}")
		c.StartCmd = fmt.Sprintf(dev, "start {node}")
	}
	if !scenariosSet {
		c.Scenarios = c.Possible()
	}
	return nil
}

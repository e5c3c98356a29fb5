package loadcmd

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/drill"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/devcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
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
}

func newDrill(env *cli.Env) *cobra.Command {
	names, about := drill.Scenarios()
	var list strings.Builder
	for _, name := range names {
		fmt.Fprintf(&list, "  %-16s %s\n", name, about[name])
	}
	cfg := drillConfig{Config: drill.Config{Scenarios: names, Rounds: 5, Patience: time.Minute}, basePort: connect.DevBasePort, report: "holdfast-drill.html"}
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "Run a failover drill: inject faults and report the impact on clients",
		Long: `Kill, stop, pause and slow nodes while clients use the cluster, check every
reply, and write a report as a self-contained HTML page and as JSON. Do not run
a drill on a cluster that is in production use.

The exit code is 0 if the verdict is "passed", and 1 after any other verdict or
an interrupt. A drill that cannot start or write its report exits with one of
the general codes, such as 69. The other verdicts are:
  slow             no guarantee was broken, but a time budget was exceeded;
                   --allow extends the budget
  unavailable      requests failed, a long-running holder lost its lock
                   despite a quorum, the cluster did not recover, or an outage
                   let jobs overlap or left a finished job's key taken
  inconclusive     a safety check ran out of time
  unsafe           a guarantee was broken

Scenarios:
` + list.String() + `
By default the drill uses the "holdfast dev" cluster on this machine. For any
other cluster, provide shell commands that stop and start its nodes:

  holdfast drill --stop-cmd 'docker compose kill -s {signal} {node}' \
    --start-cmd 'docker compose start {node}'
  holdfast drill --nodes a=10.0.0.1:7420,b=10.0.0.2:7420,c=10.0.0.3:7420 \
    --stop-cmd 'ssh {node} systemctl kill -s {signal} holdfast' \
    --start-cmd 'ssh {node} systemctl start holdfast'

Turn off automatic restarts for the drill (systemd: Restart=no), or the nodes
return too early for long-outage. Turn them on again afterwards.`,
		Args: cli.ExactArgs(),
	}
	t := env.Flags(cmd)
	t.List(&cfg.Scenarios, "scenarios", "name,...", "Scenarios to run, in order")
	t.Int(&cfg.Rounds, "rounds", "Number of times to run each scenario")
	t.List(&cfg.nodes, "nodes", "name=host:port,...", "Name (substituted for {node}) and client address of every node; defaults to n1 to n3 on this machine")
	t.String(&cfg.StopCmd, "stop-cmd", "command", "Shell command that sends {signal} (TERM, KILL, STOP or CONT) to {node}; without {signal} it must stop the node gracefully")
	t.String(&cfg.StartCmd, "start-cmd", "command", "Shell command that starts {node}; must be safe to run if the node is already up")
	t.Int(&cfg.basePort, "base-port", "The --base-port of the \"holdfast dev\" to use")
	t.String(&cfg.dataDir, "data-dir", "dir", "The --data-dir of the \"holdfast dev\" to use, if it was set")
	t.Duration(&cfg.Allow, "allow", "Extra time added to each scenario's time budgets, for slow disks and networks")
	t.Duration(&cfg.Patience, "patience", "Maximum time for the cluster to recover before the drill is aborted")
	t.Bool(&cfg.ExclusiveOnly, "exclusive-only", "Use no semaphores, read/write locks or delayed releases, so that the cluster can still be downgraded to protocol version 1")
	t.String(&cfg.report, "report", "file", "Path of the HTML report; the JSON report gets the same name with .json")
	shared := settings.New()
	shared.Endpoints(&cfg.admins, "admin-endpoints",
		"Admin addresses of the nodes, to name their versions in the report; not needed with the default ports")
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
		return runDrill(env, cmd, cfg)
	}
	return cmd
}

func runDrill(env *cli.Env, cmd *cobra.Command, cfg drillConfig) error {
	if err := cfg.complete(cmd.Flags().Changed("scenarios")); err != nil {
		return err
	}
	cfg.Progress, cfg.DrillVersion = env.Out, env.Version
	if err := cfg.Check(); err != nil {
		return exit.Usagef("%v; see holdfast drill --help", err)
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
	identify(ctx, &cfg)
	rep, err := drill.Run(ctx, cfg.Config)
	if err != nil {
		if ctx.Err() != nil {
			return exit.Errorf(exit.NotHeld, "the drill was interrupted; a node may still be down")
		}
		return exit.Errorf(exit.Unavailable, "cannot run the drill: %v", err)
	}
	if err := writeReport(rep, page, env.Out); err != nil {
		return exit.Errorf(exit.Failed, "write the report: %v", err)
	}
	switch rep.Verdict() {
	case drill.Passed:
		return nil
	case drill.Slow, drill.Inconclusive:
		return exit.Errorf(exit.NotHeld, "%s", rep.Summary())
	}
	return exit.Errorf(exit.NotHeld, "the cluster failed the drill: %s", rep.Summary())
}

// checkAccess returns an error if the nodes refuse this client: its TLS settings or its secret are wrong, or
// they belong to different clusters. The drill would take such nodes for unhealthy and wait for them. Any other
// failure is left to that wait. On success it sets the cluster's name and ID.
func checkAccess(ctx context.Context, env *cli.Env, cfg *drillConfig) error {
	ctx, cancel := context.WithTimeout(ctx, cfg.Patience)
	defer cancel()
	var endpoints []string
	for _, n := range cfg.Nodes {
		endpoints = append(endpoints, n.Addr)
	}
	cl, err := connect.NewDialer(env, cfg.user, endpoints).Dial(ctx)
	if err == nil {
		cfg.Cluster, cfg.ClusterID = cl.Cluster().Name, cl.Cluster().ID
		cl.Close()
	} else if exit.Of(err).Code == exit.Refused {
		return err
	}
	return nil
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
	_, err := fmt.Fprintf(out, "report: %s and %s\n", page.path, data)
	return err
}

// complete fills in the defaults: the nodes and the stop and start commands of a "holdfast dev".
func (c *drillConfig) complete(scenariosSet bool) error {
	if len(c.nodes) == 0 {
		for i, addr := range connect.DevAddrs(c.basePort, connect.ClientPort) {
			c.nodes = append(c.nodes, "n"+strconv.Itoa(i+1)+"="+addr)
		}
	}
	for _, text := range c.nodes {
		name, addr, ok := strings.Cut(text, "=")
		if _, _, err := net.SplitHostPort(addr); !ok || name == "" || err != nil {
			return exit.Usagef("--nodes: %q is not name=host:port", text)
		}
		c.Nodes = append(c.Nodes, drill.Node{Name: name, Addr: addr})
	}
	if err := connect.NormalizeAdmins(c.admins); err != nil {
		return err
	}
	switch {
	case (c.StopCmd == "") != (c.StartCmd == ""):
		return exit.Usagef("--stop-cmd and --start-cmd must be set together")
	case c.StopCmd != "" && !scenariosSet:
		c.Scenarios = drill.Possible(c.StopCmd)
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
	return nil
}

// identifyTimeout bounds the requests for the nodes' versions. A drill runs without them.
const identifyTimeout = 3 * time.Second

// identify adds the nodes' versions to the drill, and the cluster's name if the client protocol did not give it.
func identify(ctx context.Context, cfg *drillConfig) {
	endpoints, nodeAt := cfg.admins, map[string]int{}
	if len(endpoints) == 0 {
		for i, n := range cfg.Nodes {
			if addr := defaultAdminAddr(n.Addr, cfg.basePort); addr != "" {
				endpoints, nodeAt[addr] = append(endpoints, addr), i
			}
		}
	}
	for place, s := range cfg.user.Admin(endpoints...).Statuses(ctx, identifyTimeout) {
		if !s.Responded() || cfg.ClusterID != "" && s.ClusterID != cfg.ClusterID {
			continue
		}
		cfg.Cluster, cfg.ClusterID = s.Cluster, s.ClusterID
		// The names in --nodes are for the stop command, and need not be node IDs.
		i, known := nodeAt[s.Address]
		if !known {
			if i = slices.IndexFunc(cfg.Nodes, func(n drill.Node) bool { return n.Name == s.Node }); i < 0 {
				i = place
			}
		}
		if i < len(cfg.Nodes) {
			cfg.Nodes[i].Version = s.Version
		}
	}
}

// defaultAdminAddr returns the admin address of a node whose client port is a default one, or else "".
func defaultAdminAddr(clientAddr string, basePort int) string {
	host, port, _ := net.SplitHostPort(clientAddr)
	for _, base := range []int{basePort, connect.DevBasePort} {
		if i := slices.Index(connect.DevAddrs(base, connect.ClientPort), net.JoinHostPort("127.0.0.1", port)); i >= 0 {
			_, admin, _ := net.SplitHostPort(connect.DevAddrs(base, connect.AdminPort)[i])
			return net.JoinHostPort(host, admin)
		}
	}
	return ""
}

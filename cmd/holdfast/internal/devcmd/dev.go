// Package devcmd implements "holdfast dev".
//
// dev runs three "holdfast serve" children, each in its own process group so that Ctrl-C reaches only
// dev. Each child's stderr is appended to its log file. "dev stop" and "dev start" connect to the Unix
// socket DATA-DIR/control. dev exits when no node is running, unless one was stopped through that socket.
// With --throwaway, dev has no children: it runs a [node.Local] itself, as package holdfasttest does.
package devcmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/certcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// Commands returns the commands of this package.
func Commands(env *cli.Env) []*cobra.Command {
	return []*cobra.Command{newDev(env)}
}

// devConfig holds the settings of "holdfast dev".
type devConfig struct {
	basePort int
	dataDir  string
	restart  bool
	tls      bool
	redis    bool
	nodeTLS  secure.Files        // set by devTLS
	user     connect.Credentials // likewise
	grace    time.Duration
	http     []string // each node's HTTP API address
	extra    []string // extra arguments for each "holdfast serve"

	throwaway     bool
	outliveParent bool
}

func newDev(env *cli.Env) *cobra.Command {
	cfg := devConfig{basePort: connect.DevBasePort, grace: 5 * time.Second}
	cmd := &cobra.Command{
		Use:   "dev [flags] [-- SERVE-FLAG...]",
		Short: "Run a three-node cluster on this machine, or a throwaway node for tests",
		Long: `Run a three-node cluster on this machine, as three "holdfast serve" processes on
loopback. Ctrl-C stops all of them. Their data persists: started again with the
same directory, the cluster resumes with its previous state.

A node that exits, for example after kill -9, is reported and not restarted
unless --restart is set. Use "holdfast dev stop" and "holdfast dev start" from
another terminal to stop and start single nodes. Arguments after "--" are passed
to every "holdfast serve".

Each node uses a third of the CPU cores (at least one) unless GOMAXPROCS is set.

With --throwaway, it runs one node for a test suite instead, on free ports and
with temporary data. When the node is ready, it prints one line and no more:

  HOLDFAST_ENDPOINTS=ADDR HOLDFAST_ADMIN_ENDPOINTS=ADDR HOLDFAST_HTTP_ADDR=ADDR

On SIGINT, SIGTERM or SIGHUP, or when its parent process exits, it stops the node
and removes the data. It takes no settings from the environment.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); len(args) > 0 && dash != 0 {
				return exit.Usagef("unexpected argument %q; flags for the nodes go after \"--\"", args[0])
			}
			return nil
		},
	}
	t := env.Flags(cmd)
	t.Int(&cfg.basePort, "base-port", "Client port of n1; its peer, admin and HTTP ports are the next three, and n2 and n3 add 10 and 20")
	t.String(&cfg.dataDir, "data-dir", "dir", "Directory for the nodes' data and logs; defaults to one in the system's temporary directory, named after the user and port")
	t.Bool(&cfg.restart, "restart", "Restart nodes that exit")
	t.Bool(&cfg.tls, "tls", "Enable TLS on all ports, with generated certificates")
	t.Bool(&cfg.redis, "redis", "Also run a Redis gateway, on the base port plus 4; with --throwaway, on a free port that is printed as REDIS_URL")
	t.Duration(&cfg.grace, "shutdown-grace", "Time that the nodes get to shut down before they are killed")
	t.Bool(&cfg.throwaway, "throwaway", "Run one node on free ports with temporary data, and print its endpoints for a script")
	t.Bool(&cfg.outliveParent, "outlive-parent", "With --throwaway, keep running after the parent process has exited")
	out := cli.OutputFlag(env, cmd)
	cmd.AddCommand(newDevStop(env), newDevStart(env))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkDevMode(cmd.Flags(), cfg.throwaway); err != nil {
			return err
		}
		cfg.extra = args
		if cfg.throwaway {
			return throwaway(cmd.Context(), env, cfg, out)
		}
		return dev(cmd.Context(), env, cfg)
	}
	return cmd
}

// dev runs the three nodes until a signal arrives or all of them have exited.
func dev(ctx context.Context, env *cli.Env, cfg devConfig) error {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, cli.StopSignals()...)
	defer signal.Stop(signals)
	cli.CatchSIGPIPE()

	if last := cfg.basePort + (connect.DevNodes-1)*connect.DevStride + 2; cfg.basePort < 1 || last > 65535 {
		return exit.Usagef("--base-port %d: use 1 to %d", cfg.basePort, 65535-(last-cfg.basePort))
	}
	dir, err := devDir(cfg)
	if err != nil {
		return exit.Configf("--data-dir: %v", err)
	}
	if err := checkPortsFree(cfg.basePort); err != nil {
		return err
	}
	if cfg.http, err = devHTTPAddrs(env, cfg.basePort); err != nil {
		return err
	}
	exe, err := os.Executable()
	if err != nil {
		return exit.Errorf(exit.Failed, "locate the holdfast executable: %v", err)
	}
	fmt.Fprintf(env.Out, "data and logs in %s\n", escape.Text(dir))
	scheme := "http://"
	if cfg.tls {
		scheme = "https://"
		if err := devTLS(dir, &cfg); err != nil {
			return err
		}
	}

	if cfg.redis {
		dialer := connect.NewDialer(env, cfg.user, connect.DevAddrs(cfg.basePort, connect.ClientPort))
		g, err := servecmd.StartDevGateway(env, connect.DevAddrs(cfg.basePort, connect.RedisPort)[0], cfg.nodeTLS, dialer)
		if err != nil {
			return err
		}
		defer g.Stop()
		fmt.Fprintf(env.Out, "Redis gateway at %s\n", g.URL)
	}

	fleet := newFleet(cfg.restart)
	defer fleet.stop(cfg.grace, signals)
	for i := range connect.DevNodes {
		n := newDevNode(exe, dir, cfg, i)
		n.environ = nodeEnviron(env, runtime.GOMAXPROCS(0))
		if err := fleet.start(n); err != nil {
			return exit.Errorf(exit.Failed, "start %s: %v", n.id, err)
		}
		fmt.Fprintln(env.Out, n.describe(scheme))
	}
	fmt.Fprintf(env.Out, "HTTP API at %s%s\n", scheme, strings.Join(cfg.http, ", "+scheme))
	stopListening, err := fleet.listen(filepath.Join(dir, controlName))
	if err != nil {
		env.Warnf("\"dev stop\" and \"dev start\" are unavailable: %v", err)
	} else {
		defer stopListening()
	}
	return watchFleet(ctx, env, cfg, fleet, signals)
}

// watchFleet reports node events until it is time to stop.
func watchFleet(ctx context.Context, env *cli.Env, cfg devConfig, fleet *fleet, signals <-chan os.Signal) error {
	admins := cfg.user.Admin(connect.DevAddrs(cfg.basePort, connect.AdminPort)...)
	for poll := time.Tick(50 * time.Millisecond); ; {
		select {
		case <-poll:
			statuses := admins.Statuses(ctx, time.Second)
			if i := slices.IndexFunc(statuses, adminclient.NodeStatus.IsLeader); i >= 0 {
				printReady(env, cfg, statuses[i].Node)
				poll = nil
			}
		case event := <-fleet.events:
			fmt.Fprintln(env.Err, event)
			if fleet.allExited() && !cfg.restart {
				return exit.Errorf(exit.Failed, "all nodes have exited")
			}
		case <-signals:
			fmt.Fprintln(env.Out, "stopping")
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// printReady announces the leader and suggests commands to try. Scripts wait for the word "leads".
func printReady(env *cli.Env, cfg devConfig, leader string) {
	endpoints := strings.Join(connect.DevAddrs(cfg.basePort, connect.ClientPort), ",")
	flag := ""
	admin := ""
	if cfg.basePort != connect.DevBasePort {
		flag = " --endpoints " + endpoints
		admin = " --admin-endpoints " + strings.Join(connect.DevAddrs(cfg.basePort, connect.AdminPort), ",")
	}
	self := os.Args[0]
	export := ""
	if f := cfg.user.Files; cfg.tls {
		export = fmt.Sprintf("\n  export HOLDFAST_TLS_CA=%s HOLDFAST_TLS_CERT=%s HOLDFAST_TLS_KEY=%s", f.CA, f.Cert, f.Key)
	}
	fmt.Fprintf(env.Out, `
%s leads. The cluster is ready; client endpoints: %s

Try, in another terminal:%s
  %s lock deploy%s -- sh -c 'echo "I hold deploy with token $HOLDFAST_TOKEN"'
  %s status%s

Ctrl-C stops all nodes.
`, leader, endpoints, export, self, flag, self, admin)
}

// devTLS generates certificates for the nodes and for a client, and configures both to use them.
func devTLS(dir string, cfg *devConfig) error {
	dir = filepath.Join(dir, "certs")
	const node, user = "node", "dev"
	_, err := certcmd.Issue(dir, certcmd.Request{
		Peers: []string{node + "=127.0.0.1"}, Clients: []string{user}, Life: 365 * 24 * time.Hour,
	})
	if err != nil {
		return err
	}
	cfg.user.Files = certcmd.Files(dir, user)
	cfg.nodeTLS = certcmd.Files(dir, node)
	var flags []string
	for _, port := range []string{"client", "peer", "admin"} {
		f := cfg.nodeTLS
		flags = append(flags, "--"+port+"-tls-cert", f.Cert, "--"+port+"-tls-key", f.Key, "--"+port+"-tls-ca", f.CA)
	}
	cfg.extra = append(flags, cfg.extra...)
	return nil
}

// devHTTPAddrs returns each node's HTTP API address. Any free port replaces one that is unavailable, because
// the cluster is useful to callers that never need this port.
func devHTTPAddrs(env *cli.Env, base int) ([]string, error) {
	addrs := connect.DevAddrs(base, connect.HTTPPort)
	for i, addr := range addrs {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			if ln, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
				return nil, exit.Errorf(exit.Failed, "find a port for the HTTP API: %v", err)
			}
			addrs[i] = ln.Addr().String()
			env.Warnf("%s is unavailable, so n%d serves the HTTP API at %s", addr, i+1, addrs[i])
		}
		defer ln.Close()
	}
	return addrs, nil
}

// devDir creates the data directory. The default name in the shared temporary directory is predictable,
// so it is rejected if another user created it first.
func devDir(cfg devConfig) (string, error) {
	dir, err := DirName(cfg.basePort, cfg.dataDir)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	if cfg.dataDir != "" {
		return dir, nil
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return "", err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); !info.IsDir() || (ok && int(st.Uid) != os.Getuid()) {
		return "", fmt.Errorf("%s is not a directory owned by this user: choose another directory", dir)
	}
	return dir, nil
}

// DirName returns the data directory for --base-port and --data-dir. It may not exist yet.
func DirName(basePort int, dataDir string) (string, error) {
	if dataDir == "" {
		return filepath.Join(os.TempDir(), fmt.Sprintf("holdfast-dev-%d-%d", os.Getuid(), basePort)), nil
	}
	return filepath.Abs(dataDir)
}

// checkPortsFree returns an error that lists every port of the cluster that is in use.
func checkPortsFree(base int) error {
	var problems []string
	for offset, use := range []string{"client", "peer", "admin"} {
		for i, addr := range connect.DevAddrs(base, offset) {
			port := fmt.Sprintf("%s, the %s address of n%d", addr, use, i+1)
			switch ln, err := net.Listen("tcp", addr); {
			case err == nil:
				ln.Close()
			case errors.Is(err, syscall.EADDRINUSE):
				problems = append(problems, port+", is in use")
			default:
				problems = append(problems, port+": "+err.Error())
			}
		}
	}
	switch len(problems) {
	case 0:
		return nil
	case 3 * connect.DevNodes:
		return exit.Configf("all ports from %d up are in use: another \"holdfast dev\" is probably running; stop it, or use --base-port", base)
	}
	return exit.Configf("%s; free the port, or use --base-port", strings.Join(problems, "; "))
}

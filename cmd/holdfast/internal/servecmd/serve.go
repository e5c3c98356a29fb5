package servecmd

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/logging"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

func newServe(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run one node of a cluster",
		Long: `Run one node of a cluster until SIGINT or SIGTERM.

Give every node the same --peers. A client, HTTP or peer port beyond loopback
needs authentication, which "holdfast setup" configures, or --insecure. Such
nodes form their cluster when you run "holdfast init" once. See "holdfast help
configuration" for environment variables and the configuration file.`,
		Example: `  holdfast serve --config /etc/holdfast/holdfast.yaml
  holdfast serve --insecure --node-id n1 --data-dir /var/lib/holdfast \
    --client-addr 10.0.0.1:7420 --peer-addr 10.0.0.1:7421 \
    --peers n1=10.0.0.1:7421,n2=10.0.0.2:7421,n3=10.0.0.3:7421`,
		Args:        cli.ExactArgs(),
		Annotations: map[string]string{cli.Configured: "yes"},
	}
	var cfg serveConfig
	var check bool
	env.Flags(cmd).Bool(&check, "check-config", "Validate the configuration and exit with 0 if it is valid, 78 if not. As root, also check that the service's user can read the files")
	table := env.Declare(cmd, serveSettings(&cfg))
	env.LogMessages(cmd, func() *slog.Logger {
		log := jsonMessageLog(env, cfg.log)
		if log == nil || check { // the result of a check is no log
			return nil
		}
		return log.With("node", cfg.node.NodeID)
	})
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		file := cmp.Or(cfg.file, strings.TrimRight(env.Getenv("HOLDFAST_CONFIG"), "\r\n"))
		if err := table.Load(settings.Sources{Environ: env.Environ, File: file}); err != nil {
			return err
		}
		warnings, err := cli.CheckVariables(env, table)
		if err != nil {
			return err
		}
		if err := cfg.finish(); err != nil {
			return err
		}
		warnings = slices.Concat(warnings, cfg.prefixWarnings(), cfg.obsoleteWarnings(), cfg.reachabilityWarnings(),
			cfg.loopbackNameWarnings(cmd.Context(), net.DefaultResolver.LookupIP))
		if strings.HasPrefix(cfg.node.DataDir, "./~/") { // see settings.ExpandPath
			warnings = append(warnings, `--data-dir is under a directory named "~" in the working directory, not in the home directory; stop the node and move it`)
		}
		out := logging.NewWriter(env.Err, env.Warnf)
		defer out.Flush()
		plain := cfg.log.New(out, env.InJournal())
		logger := plain.With("node", cfg.node.NodeID)
		if err := cfg.security.open(&cfg, logger); err != nil {
			return err
		}
		if err := cfg.checkExposure(cmd.Context(), net.DefaultResolver.LookupIP); err != nil {
			return err
		}
		warnings = append(warnings, cfg.peerCertificateWarnings()...)
		if check {
			unit := cfg.unitProperties(cmd.Context())
			access, err := cfg.checkServiceAccess(unit)
			if err != nil {
				return err
			}
			for _, w := range slices.Concat(warnings, access, sandboxWarnings(unit, absolute(cfg.file), absolute(cfg.node.DataDir))) {
				env.Logf(logging.PriorityWarning, "warning: %s", w)
			}
			fmt.Fprintf(env.Out, "configuration of node %s is valid\n", cfg.node.NodeID)
			return checkRollout(cmd.Context(), env, cfg.node.ClusterName)
		}
		for _, w := range warnings {
			logger.Warn(w)
		}
		if cfg.security.profiles {
			runtime.MemProfileRate = 512 << 10 // Go's default
		}
		cfg.node.AwaitInit = cfg.needsInit(cmd.Context(), net.DefaultResolver.LookupIP)
		cfg.node.Version = env.Version
		cfg.node.Logger = plain // the node adds its own ID to log lines
		cfg.frontend.Logger = logger
		if err = serve(cmd.Context(), &cfg, logger); err != nil {
			notifyStatus(logger, "failed: "+exit.OneLine(err))
		}
		return err
	}
	return cmd
}

// serve runs a node until a signal arrives, ctx is cancelled or the node fails. After a failure it
// returns without any cleanup: a hung disk would otherwise keep the process, and with it a dead leader,
// alive.
func serve(ctx context.Context, cfg *serveConfig, log *slog.Logger) error {
	syscall.Umask(0o077) // files are accessible only to the owner
	signals, release := catchSignals(log)
	defer release()

	cfg.capSessions(cli.OpenFileLimit(), log)
	cfg.budgetMemory(log)
	ln, err := cfg.listen()
	if err != nil {
		return err
	}
	defer ln.Close()
	notifyStatus(log, "starting: reading "+cfg.node.DataDir)
	n, err := openNode(cfg, log, signals)
	if n == nil {
		return err
	}
	if err := n.Start(ln); err != nil {
		return exit.Errorf(exit.Failed, "%v", err)
	}
	log.Info("serving", "version", cfg.node.Version, "clients", ln.Client.Addr().String(), "peers", cfg.node.PeerAddr,
		"admin", ln.Admin.Addr().String(), "data", cfg.node.DataDir, "pid", os.Getpid(), "http", cmp.Or(cfg.httpAddr, "off"))
	notifySystemd(log, daemon.SdNotifyReady)
	watchdog, stopWatchdog := context.WithCancel(ctx)
	defer stopWatchdog()
	go pingWatchdog(watchdog, log, n.Admin.Live)
	stopStatus := reportStatus(log, func() string { return describeNode(n.Cluster.Status(), n.Cluster.Ready()) })
	defer stopStatus()

	select {
	case err := <-n.Failed():
		return cfg.stoppedError(err)
	case sig := <-signals:
		log.Info("stopping", "signal", sig.String(), "grace", cfg.grace)
	case <-ctx.Done():
		log.Info("stopping", "why", ctx.Err())
	}
	stopWatchdog() // from here on TimeoutStopSec applies
	stopStatus()
	notifyStatus(log, "")
	notifySystemd(log, daemon.SdNotifyStopping)
	if cfg.keepQuorum {
		if err := awaitSafeStop(ctx, log, n, signals); err != nil {
			return cfg.stoppedError(err)
		}
	}
	stopped := make(chan error, 1)
	go func() { stopped <- n.Stop(cfg.grace) }()
	return awaitStop(cfg, log, n, stopped, signals)
}

// openNode opens the node. If a signal arrives meanwhile and the grace period expires, it returns no node and no error:
// a supervisor that allows for --keep-quorum would leave a hung start running for days.
func openNode(cfg *serveConfig, log *slog.Logger, signals chan os.Signal) (*node.Node, error) {
	var n *node.Node
	opened := make(chan error, 1)
	go func() {
		var err error
		n, err = node.Open(cfg.nodeConfig(log))
		opened <- err
	}()
	var err error
	select {
	case err = <-opened:
	case sig := <-signals:
		select {
		case err = <-opened:
			go func() { signals <- sig }() // for the normal stop
		case <-time.After(cfg.grace):
			log.Warn("shutdown grace period expired while reading the data directory; exiting immediately", "grace", cfg.grace)
			return nil, nil
		}
	}
	if err != nil {
		return nil, cfg.openError(err)
	}
	return n, nil
}

// nodeConfig returns the settings of the node's parts. The certificates and the access file must have been loaded.
func (c *serveConfig) nodeConfig(log *slog.Logger) node.Config {
	return node.Config{Cluster: c.node, FrontEnd: c.frontend, Prefixes: c.prefixes, Admin: admin.Config{
		Logger: log, TLS: c.security.adminPort, Files: &c.security.reloader, Profiles: c.security.profiles,
		Insecure: c.security.opensAdminPort(), RemoteChanges: c.adminChanges == changesAny,
		ReadyDelay: c.readyDelay, BackupMaxAge: c.backupMaxAge,
	}}
}

// awaitSafeStop waits until the cluster can do without the node, or another signal arrives. It returns the node's
// failure, if there is one meanwhile.
func awaitSafeStop(ctx context.Context, log *slog.Logger, n *node.Node, signals <-chan os.Signal) error {
	ctx, safe := context.WithCancel(ctx)
	defer safe()
	go func() {
		defer safe()
		n.Cluster.AwaitSafeStop(ctx)
	}()
	select {
	case <-ctx.Done():
	case sig := <-signals:
		log.Warn("received a second signal; stopping although the quorum may need this node", "signal", sig.String())
	case err := <-n.Failed():
		return err
	}
	return nil
}

// awaitStop waits until the node has stopped or failed, the grace period expires, or a second signal
// arrives.
func awaitStop(cfg *serveConfig, log *slog.Logger, n *node.Node, stopped <-chan error, signals <-chan os.Signal) error {
	deadline := time.NewTimer(cfg.grace)
	defer deadline.Stop()
	select {
	case err := <-stopped:
		if err != nil {
			log.Warn("shutdown finished with errors", "err", err)
		}
	case <-deadline.C:
		log.Warn("shutdown grace period expired; exiting immediately", "grace", cfg.grace)
	case sig := <-signals:
		log.Warn("received a second signal; exiting immediately", "signal", sig.String())
	case err := <-n.Failed():
		return exit.Errorf(exit.Failed, "node %s failed during shutdown: %v", cfg.node.NodeID, err)
	}
	return nil
}

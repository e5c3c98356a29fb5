package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/node"
)

func (a *app) newServe() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "serve",
		GroupID: "node",
		Short:   "Run one node of a cluster",
		Long: `Run one node of a cluster until SIGINT or SIGTERM.

Give every node the same --peers. See "holdfast help configuration" for
environment variables and the configuration file.`,
		Example: `  holdfast serve --node-id n1 --data-dir /var/lib/holdfast \
    --client-addr 10.0.0.1:7420 --peer-addr 10.0.0.1:7421 \
    --peers n1=10.0.0.1:7421,n2=10.0.0.2:7421,n3=10.0.0.3:7421`,
		Args:        exactArgs(),
		Annotations: map[string]string{configured: "yes"},
	}
	var cfg serveConfig
	var check bool
	table, local := serveSettings(&cfg), settings.NewLocal()
	local.Bool(&check, "check-config", "Validate the configuration and exit with 0 if it is valid, 78 if not")
	a.bind(cmd, local, table)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := a.loadFile(table, cfg.file); err != nil {
			return err
		}
		warnings, err := a.checkServeVariables(table)
		if err != nil {
			return err
		}
		if err := cfg.finish(); err != nil {
			return err
		}
		warnings = append(warnings, cfg.reachabilityWarnings()...)
		if strings.HasPrefix(cfg.node.DataDir, "./~/") { // see settings.ExpandPath
			warnings = append(warnings, `--data-dir is under a directory named "~" in the working directory, not in the home directory; stop the node and move it`)
		}
		out := newLogWriter(a.Err)
		defer out.flush()
		plain := newLogger(out, cfg.logFormat, cfg.logLevel)
		if a.stderrIsJournal() {
			plain = newJournalLogger(out, cfg.logFormat, cfg.logLevel)
		}
		logger := plain.With("node", cfg.node.NodeID)
		if err := cfg.security.open(&cfg, logger); err != nil {
			return err
		}
		if check {
			for _, w := range append(warnings, cfg.unitWarnings(cmd.Context())...) {
				fmt.Fprintf(a.stderrWith(priorityWarning), "holdfast: warning: %s\n", w)
			}
			fmt.Fprintf(a.Out, "configuration of node %s is valid\n", cfg.node.NodeID)
			return a.checkRollout(cmd.Context(), cfg.node.ClusterName)
		}
		for _, w := range warnings {
			logger.Warn(w)
		}
		if cfg.security.profiles {
			runtime.MemProfileRate = 512 << 10 // Go's default
		}
		cfg.node.Version = version
		cfg.node.Logger, cfg.frontend.Logger = plain, logger // the node adds its own ID to log lines
		if err = serve(cmd.Context(), &cfg, logger); err != nil {
			notifyStatus(logger, "failed: "+oneLine(err))
		}
		return err
	}
	return cmd
}

func newLogger(out io.Writer, format, level string) *slog.Logger {
	var opts slog.HandlerOptions
	var l slog.Level
	_ = l.UnmarshalText([]byte(level)) // already validated by the flag
	opts.Level = l
	if format == "json" {
		return slog.New(slog.NewJSONHandler(escape.JSONWriter(out), &opts))
	}
	return slog.New(slog.NewTextHandler(out, &opts))
}

// serve runs a node until a signal arrives, ctx is cancelled or the node fails. After a failure it
// returns without any cleanup: a hung disk would otherwise keep the process, and with it a dead leader,
// alive.
func serve(ctx context.Context, cfg *serveConfig, log *slog.Logger) error {
	syscall.Umask(0o077) // files are accessible only to the owner
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	defer signal.Stop(signals)
	defer handleSIGHUP(signals, log)()
	catchSIGPIPE()

	cfg.capSessions(openFileLimit(), log)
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
	cfg.warnIfExposed(log)
	if err := n.Start(ln); err != nil {
		return failf(ExitFailed, "%v", err)
	}
	log.Info("serving", "version", version, "clients", ln.Client.Addr().String(), "peers", cfg.node.PeerAddr,
		"admin", ln.Admin.Addr().String(), "data", cfg.node.DataDir, "pid", os.Getpid(), "http", cmp.Or(cfg.httpAddr, "off"))
	notifySystemd(log, daemon.SdNotifyReady)
	watchdog, stopWatchdog := context.WithCancel(ctx)
	defer stopWatchdog()
	go pingWatchdog(watchdog, log, n.Admin.Live)
	stopStatus := reportStatus(log, func() string { return describeNode(n.Cluster.Status(), n.Cluster.Ready()) })
	defer stopStatus()

	select {
	case err := <-n.Failed():
		return failf(ExitFailed, "node %s stopped: %v", cfg.node.NodeID, err)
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
			return failf(ExitFailed, "node %s stopped: %v", cfg.node.NodeID, err)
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
	return node.Config{Cluster: c.node, FrontEnd: c.frontend, Admin: admin.Config{
		Logger: log, TLS: c.security.adminPort, Files: &c.security.reloader, Profiles: c.security.profiles,
		RemoteChanges: c.adminChanges == changesAny, ReadyDelay: c.readyDelay, BackupMaxAge: c.backupMaxAge,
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
		return failf(ExitFailed, "node %s failed during shutdown: %v", cfg.node.NodeID, err)
	}
	return nil
}

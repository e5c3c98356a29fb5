package servecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/logging"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/redisgateway"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// gatewayConfig holds the settings of "holdfast redis-gateway".
type gatewayConfig struct {
	listen, adminListen                       string
	listenFlag                                string // that determines listen, if not --listen
	files                                     secure.Files
	accessFile                                string
	minVersion                                string
	plainSecrets                              bool
	shareIdentity                             bool
	insecure                                  bool
	maxConnections                            int
	defaultTTL, commandTimeout, shutdownDelay time.Duration
}

func newRedisGateway(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "redis-gateway",
		Short: "Serve the cluster's locks to Redis lock libraries",
		Long: `Serve the cluster's locks over the Redis protocol, until SIGINT or SIGTERM. An
application that takes its locks from Redis then needs only another URL. The
gateway serves nothing but locks. It has no state, so run as many as you like.

A caller's password is its holdfast secret. If the gateway has a certificate or
secret of its own, callers without a password are refused, unless
--share-identity is set. Beyond loopback, every caller needs a secret that the
cluster checks or a certificate of --listen-tls-ca, unless --insecure is set.`,
		Example: `  holdfast redis-gateway --listen 127.0.0.1:7424 \
    --endpoints 10.0.0.1:7420,10.0.0.2:7420,10.0.0.3:7420 \
    --tls-ca ca.pem --tls-cert cert.pem --tls-key key.pem`,
		Args: cli.ExactArgs(),
	}
	cfg := gatewayConfig{listen: connect.DevAddrs(connect.DevBasePort, connect.RedisPort)[0], minVersion: "1.3", maxConnections: redisgateway.DefaultMaxConnections}
	cfg.commandTimeout = redisgateway.DefaultCommandTimeout
	cfg.shutdownDelay = 5 * time.Second
	var logs logging.Options
	dialer := connect.ClientFlags(env, cmd)
	t := env.Declare(cmd, settings.New())
	t.String(&cfg.listen, "listen", "host:port", "Listen address for Redis clients")
	t.String(&cfg.adminListen, "admin-listen", "host:port", "Listen address for /livez, /readyz and /metrics (plain HTTP); off if unset")
	t.String(&cfg.files.Cert, "listen-tls-cert", "file", "Certificate for --listen (PEM); enables TLS, and is reloaded when it changes")
	t.String(&cfg.files.Key, "listen-tls-key", "file", "Private key for --listen-tls-cert (PEM)")
	t.String(&cfg.files.CA, "listen-tls-ca", "file", "CA for verifying the certificates of Redis clients (PEM); if unset, they need none")
	t.String(&cfg.accessFile, "listen-tls-revoked", "file", "Copy of the nodes' access file; the certificates that it revokes do not pass --listen-tls-ca. Reloaded when it changes")
	t.Choice(&cfg.minVersion, "listen-tls-min-version", "Minimum TLS version of Redis clients", "1.3", "1.2")
	t.Bool(&cfg.plainSecrets, "plain-secrets", "Accept passwords that remote clients send without TLS")
	t.Bool(&cfg.shareIdentity, "share-identity", "Let callers without a password act under the gateway's own --tls-cert or --secret-file")
	t.Bool(&cfg.insecure, "insecure", "Let --listen serve other machines without a secret or a certificate, under --share-identity or for a cluster without authentication")
	t.Int(&cfg.maxConnections, "max-connections", "Maximum number of Redis connections")
	t.Duration(&cfg.defaultTTL, "default-ttl", "TTL for locks that have none, which must exceed the longest job; 0 refuses such locks")
	t.Duration(&cfg.commandTimeout, "command-timeout", "Time to answer a plain DEL; keep it below the read timeout of drivers that resend. An acquire waits four times as long")
	t.Duration(&cfg.shutdownDelay, "shutdown-delay", "Time to go on serving after SIGTERM, while /readyz fails")
	logs.Declare(t)
	env.LogMessages(cmd, func() *slog.Logger { return jsonMessageLog(env, logs) })
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case cfg.defaultTTL != 0 && (cfg.defaultTTL < client.MinLease || cfg.defaultTTL > client.MaxExtendedLease):
			return exit.Configf("--default-ttl is %s: use 1s to 24h, or 0 to refuse locks without a TTL", cfg.defaultTTL)
		case cfg.commandTimeout <= 0:
			return exit.Configf("--command-timeout is %s: use a positive duration, such as 2.5s", cfg.commandTimeout)
		case cfg.accessFile != "" && cfg.files.CA == "":
			return exit.Configf("--listen-tls-revoked needs --listen-tls-ca: without it, callers present no certificates")
		case cfg.maxConnections < 1:
			return exit.Configf("--max-connections is %d: use 1 or more", cfg.maxConnections)
		}
		out := logging.NewWriter(env.Err, env.Warnf)
		defer out.Flush()
		return runGateway(cmd.Context(), env, cfg, dialer, logs.New(out, env.InJournal()))
	}
	return cmd
}

func runGateway(ctx context.Context, env *cli.Env, cfg gatewayConfig, dialer *connect.Dialer, log *slog.Logger) error {
	signals, release := catchSignals(log)
	defer release()
	g, err := startGateway(env, cfg, dialer, log)
	if err != nil {
		return err
	}
	if cfg.shareIdentity && cfg.files.CA != "" && cfg.accessFile == "" {
		log.Warn("every certificate of --listen-tls-ca gets the gateway's identity, even one that the cluster has revoked; set --listen-tls-revoked")
	}
	log.Info("serving", "version", env.Version, "url", g.URL, "pid", os.Getpid())
	notifySystemd(log, daemon.SdNotifyReady)
	go func() {
		if err := g.Ready(ctx); err != nil {
			log.Warn("cannot reach the cluster; commands fail until that changes", "err", err)
		}
	}()
	select {
	case sig := <-signals:
		g.TurnUnready()
		if sig == syscall.SIGTERM {
			log.Info("not ready; still serving until load balancers have noticed", "for", cfg.shutdownDelay)
			select {
			case <-time.After(cfg.shutdownDelay):
			case <-signals:
			}
		}
	case <-ctx.Done():
	}
	log.Info("stopping")
	stopped := make(chan struct{})
	go func() { g.Stop(); close(stopped) }()
	select {
	case <-stopped:
	case <-signals:
	}
	return nil
}

// Gateway is a Redis gateway in this process.
type Gateway struct {
	*redisgateway.Server
	URL  string
	Stop func() // waits for running commands
}

func startGateway(env *cli.Env, cfg gatewayConfig, dialer *connect.Dialer, log *slog.Logger) (*Gateway, error) {
	if err := checkListenAddr(cmp.Or(cfg.listenFlag, "--listen"), cfg.listen); err != nil {
		return nil, err
	}
	own, err := dialer.Options()
	if err != nil {
		return nil, err
	}
	private, err := cfg.needsSecrets(dialer.HasIdentity())
	if err != nil {
		return nil, err
	}
	server := redisgateway.Config{
		Open: func(ctx context.Context, opts ...client.Option) (*client.Client, error) {
			return client.Open(ctx, dialer.Endpoints, slices.Concat(own, opts)...)
		},
		Private: private, PlainSecrets: cfg.plainSecrets,
		MaxConnections: cfg.maxConnections, CommandTimeout: cfg.commandTimeout, DefaultTTL: cfg.defaultTTL,
		Version: env.Version, Logger: log,
	}
	scheme := "redis://"
	reloader := &secure.Reloader{Log: log}
	if cfg.files.Given() {
		scheme = "rediss://"
		if server.TLS, err = reloader.Port("listen", cfg.files, secure.Required, tlsVersions[cfg.minVersion]); err != nil {
			return nil, exit.Configf("%v", err)
		}
	}
	if cfg.accessFile != "" {
		if _, err := reloader.Access(cfg.accessFile); err != nil {
			return nil, exit.Configf("--listen-tls-revoked: %v", err)
		}
	}
	ln, err := listenAt(cmp.Or(cfg.listenFlag, "--listen"), cfg.listen)
	if err != nil {
		return nil, err
	}
	g := &Gateway{Server: redisgateway.New(server), URL: scheme + ln.Addr().String()}
	admin := &http.Server{Handler: g.Handler(), ReadHeaderTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute}
	admin.ErrorLog = slog.NewLogLogger(log.Handler(), slog.LevelWarn)
	var running sync.WaitGroup
	if cfg.adminListen != "" {
		adminLn, err := listenAt("--admin-listen", cfg.adminListen)
		if err != nil {
			_ = ln.Close()
			return nil, err
		}
		running.Go(func() { _ = admin.Serve(adminLn) })
	}
	ctx, cancel := context.WithCancel(context.Background())
	running.Go(func() { reloader.Run(ctx) })
	running.Go(func() { g.Serve(ln) })
	g.Stop = func() {
		cancel()
		_ = ln.Close()
		_ = admin.Close()
		running.Wait()
	}
	return g, nil
}

func checkListenAddr(flag, addr string) error {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		err = fmt.Errorf("%q: use host:port, such as 127.0.0.1:7424", addr)
		return exit.Configf("%s %v", flag, redact.AddressError(err, redact.NoPassword, addr))
	}
	return nil
}

func listenAt(flag, addr string) (net.Listener, error) {
	if err := checkListenAddr(flag, addr); err != nil {
		return nil, err
	}
	ln, err := net.Listen("tcp", addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, exit.Errorf(exit.Failed, "%v; change %s or stop the process that uses it", err, flag)
	case err != nil:
		return nil, exit.Errorf(exit.Failed, "%v; set %s to an address of this machine", redact.AddressError(err, redact.NoPassword, addr), flag)
	}
	return ln, nil
}

// StartDevGateway starts the gateway of "holdfast dev --redis". Its callers act as the cluster's one user.
func StartDevGateway(env *cli.Env, addr string, files secure.Files, dialer *connect.Dialer) (*Gateway, error) {
	cfg := gatewayConfig{listen: addr, listenFlag: "--base-port", files: files, minVersion: "1.3", shareIdentity: true}
	return startGateway(env, cfg, dialer, logging.Options{Level: "warn"}.New(env.Err, false))
}

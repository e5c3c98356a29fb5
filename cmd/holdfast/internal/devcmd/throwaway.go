package devcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/logging"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// checkDevMode rejects the flags of "holdfast dev" that do not apply to the selected mode.
func checkDevMode(flags *pflag.FlagSet, throwaway bool) error {
	for _, name := range []string{"base-port", "data-dir", "restart", "tls", "shutdown-grace"} {
		if throwaway && flags.Changed(name) {
			return exit.Usagef("--%s does not apply to --throwaway, which runs one node on free ports with temporary data: remove one of the two", name)
		}
	}
	for _, name := range []string{"outlive-parent", "output"} {
		if !throwaway && flags.Changed(name) {
			return exit.Usagef("--%s requires --throwaway", name)
		}
	}
	return nil
}

// throwaway runs one temporary node in this process, until a signal arrives or the parent process exits.
func throwaway(ctx context.Context, env *cli.Env, dev devConfig, out *cli.Output) error {
	ctx, stop := signal.NotifyContext(ctx, append(cli.StopSignals(), syscall.SIGINT)...) // sh ignores SIGINT in background jobs
	defer stop()
	cli.CatchSIGPIPE()
	var orphaned <-chan struct{}
	if !dev.outliveParent {
		orphaned = watchParent(ctx)
	}
	dir, remove, err := newThrowawayDir()
	if err != nil {
		return exit.Errorf(exit.Failed, "create the data directory: %v; set TMPDIR to a writable directory", err)
	}
	defer remove()
	log := logging.NewWriter(env.Err, env.Warnf)
	defer log.Flush()
	cfg, err := servecmd.ThrowawayNode(env, dir, dev.extra, log)
	if err != nil {
		return err
	}
	n, err := node.StartLocal(ctx, cfg)
	if err != nil && ctx.Err() != nil {
		return nil
	} else if err != nil {
		return exit.Errorf(exit.Failed, "start the node: %v", err)
	}
	defer n.Kill()
	redisURL := ""
	if dev.redis {
		g, err := servecmd.StartDevGateway(env, "127.0.0.1:0", secure.Files{}, connect.NewDialer(env, connect.Credentials{}, []string{n.ClientAddr}))
		if err != nil {
			return err
		}
		defer g.Stop()
		redisURL = g.URL
	}
	if err := printEndpoints(out, n, redisURL); err != nil {
		return exit.Errorf(exit.Failed, "print the endpoints: %v", err)
	}
	select {
	case err := <-n.Failed():
		return exit.Errorf(exit.Failed, "the node stopped: %v", err)
	case <-orphaned:
		fmt.Fprintln(log, "holdfast: stopping because the parent process has exited; see --outlive-parent")
	case <-ctx.Done():
	}
	return nil
}

// printEndpoints prints one line, which scripts parse. Its values need no quoting.
func printEndpoints(out *cli.Output, n *node.Local, redisURL string) error {
	endpoints := struct {
		Endpoints      string `json:"endpoints"`
		AdminEndpoints string `json:"admin_endpoints"`
		HTTPAddr       string `json:"http_addr"`
		RedisURL       string `json:"redis_url,omitempty"`
	}{n.ClientAddr, n.AdminAddr, n.HTTPAddr, redisURL}
	if redisURL != "" {
		redisURL = " REDIS_URL=" + redisURL
	}
	return out.Streamf(endpoints, "HOLDFAST_ENDPOINTS=%s HOLDFAST_ADMIN_ENDPOINTS=%s HOLDFAST_HTTP_ADDR=%s%s", n.ClientAddr, n.AdminAddr, n.HTTPAddr, redisURL)
}

// watchParent returns a channel that is closed when the parent process has exited. It polls, because Linux's
// parent-death signal also fires when only the thread that started us exits, as threads of Java and Python do.
func watchParent(ctx context.Context) <-chan struct{} {
	parent := os.Getppid()
	exited := make(chan struct{})
	go func() {
		for os.Getppid() == parent {
			if !sleep.For(ctx, 100*time.Millisecond) {
				return
			}
		}
		close(exited)
	}()
	return exited
}

const throwawayPrefix = "holdfast-throwaway-"

// newThrowawayDir returns the path for a node's data, in a temporary directory that stays locked until remove is
// called. It first removes the directories of nodes that were killed.
func newThrowawayDir() (data string, remove func(), err error) {
	removeAbandonedDirs()
	dir, err := os.MkdirTemp("", throwawayPrefix)
	if err != nil {
		return "", nil, err
	}
	lock, err := lockDir(dir, syscall.LOCK_EX)
	if err != nil {
		return "", nil, errors.Join(err, os.Remove(dir))
	}
	return filepath.Join(dir, "data"), func() { _ = os.RemoveAll(dir); _ = lock.Close() }, nil
}

// removeAbandonedDirs removes this user's throwaway directories that have data and no lock. One without data may
// be new and not locked yet.
func removeAbandonedDirs() {
	entries, _ := os.ReadDir(os.TempDir())
	for _, e := range entries {
		number, ours := strings.CutPrefix(e.Name(), throwawayPrefix)
		if !ours || strings.Trim(number, "0123456789") != "" || !e.IsDir() {
			continue
		}
		dir := filepath.Join(os.TempDir(), e.Name())
		info, err := os.Lstat(filepath.Join(dir, "data"))
		if err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != os.Getuid() {
			continue
		}
		if lock, err := lockDir(dir, syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
			_ = os.RemoveAll(dir)
			_ = lock.Close()
		}
	}
}

func lockDir(dir string, how int) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), how); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), f.Close())
	}
	return f, nil
}

package setupcmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recoverycli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const (
	rescueDir = "rescue" // in the setup directory, for the nodes' backups
	sshFailed = 255      // the exit code of ssh itself

	statusTimeout = 2 * time.Second
	changeTimeout = 10 * time.Second // allows for an election
	joinTimeout   = 10 * time.Second
	startTimeout  = 5 * time.Minute
)

// command takes no settings from the environment, which may be that of another cluster.
func (s *sshSite) command(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.ctx, name, args...)
	cmd.Env = slices.DeleteFunc(slices.Clone(s.env.Environ), func(v string) bool { return strings.HasPrefix(v, "HOLDFAST_") })
	cmd.WaitDelay = time.Second // a shared ssh connection can keep the pipes open
	return cmd
}

func (s *sshSite) output(name string, args ...string) ([]byte, error) {
	return recoverycli.Output(s.command(name, args...))
}

// commandOn returns a command that runs a line of sh as root on a node's host. sudo's secure_path may lack /usr/local/bin.
func (s *sshSite) commandOn(id, line string, args ...string) *exec.Cmd {
	call := []string{currentScript(s.dir), "on", id, "sh", "-c", "PATH=$PATH:/usr/local/bin; " + line, "sh"}
	return s.command("sh", append(call, args...)...)
}

func (s *sshSite) on(id, line string, args ...string) ([]byte, error) {
	return recoverycli.Output(s.commandOn(id, line, args...))
}

// step announces a line for a host, and runs it.
func (s *sshSite) step(doing, id, line string, args ...string) error {
	s.Say("%s %s", doing, id)
	if _, err := s.on(id, line, args...); err != nil {
		return fmt.Errorf("%s %s: %w", doing, id, err)
	}
	return nil
}

// adminPort returns a node's admin address, and its own credentials.
func (s *sshSite) adminPort(id string) (string, secure.Files) {
	n, _ := s.plan.node(id)
	dir := filepath.Join(s.dir, "nodes", id)
	files := secure.Files{CA: filepath.Join(dir, caFile), Cert: filepath.Join(dir, certFile), Key: filepath.Join(dir, keyFile)}
	return n.addr(connect.AdminPort), files
}

// adminClient calls these nodes with the credentials of the first.
func (s *sshSite) adminClient(ids ...string) *adminclient.Client {
	c := &adminclient.Client{Operator: "cluster.sh recover"}
	for _, id := range ids {
		addr, files := s.adminPort(id)
		c.Endpoints = append(c.Endpoints, addr)
		if c.TLS == nil {
			c.TLS = func() (*tls.Config, error) { return secure.Caller(files) }
		}
	}
	return c
}

func (s *sshSite) status(id string) adminclient.NodeStatus {
	return s.adminClient(id).Statuses(s.ctx, statusTimeout)[0]
}

// Remove is a proof even for a node that is no member, because the leader makes one change at a time: it answers only
// after any promotion that it has begun.
func (s *sshSite) Remove(id string, members []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(s.ctx, 2*timeout) // time for the last attempt to report its cause
	defer cancel()

	c := s.adminClient(members...)
	c.Timeout = timeout
	_, err := c.RemoveMember(ctx, id)
	return err
}

func (s *sshSite) Pause(members []string, d time.Duration) error {
	c := s.adminClient(members...)
	c.Timeout = changeTimeout
	done, err := c.Pause(s.ctx, d)
	if err == nil {
		s.Say("%s", done.Done)
	}
	return err
}

func (s *sshSite) Rescue(ids []string) (_ []recovery.Backup, failures error) {
	dir := filepath.Join(s.dir, rescueDir)
	for _, id := range ids {
		addr, files := s.adminPort(id)
		file := recoverycli.RescueFile(dir, id)
		out, err := s.output("holdfast", "snapshot", "save", file, "--timeout", "0s", "--admin-endpoints", addr,
			"--tls-ca", files.CA, "--tls-cert", files.Cert, "--tls-key", files.Key)
		switch {
		case err == nil:
			s.Say("%s", bytes.TrimSpace(out))
		case recoverycli.ExitCode(err) == exit.Unavailable:
			s.Say("%s serves no backup: %v", id, err)
		default:
			failures = errors.Join(failures, fmt.Errorf("save a backup of %s (to go without one, stop that node yourself): %w", id, err))
		}
	}
	return recoverycli.Rescued(s, dir), failures
}

func (s *sshSite) Stop(id string) error {
	return s.step("stopping", id, "systemctl disable --now holdfast")
}

func (s *sshSite) DisableUnlessRunning(id string) (bool, error) {
	const running = 100 // no exit code of systemctl
	// A unit that is still activating counts as running. The stop cancels a queued start, and comes first because
	// "disable --now" reloads systemd before it stops anything.
	const line = "case $(systemctl is-active holdfast) in " +
		"inactive | failed) systemctl stop holdfast && systemctl disable holdfast ;; *) exit %d ;; esac"
	_, err := s.on(id, fmt.Sprintf(line, running))
	if err != nil && recoverycli.ExitCode(err) != running {
		return false, fmt.Errorf("disabling %s: %w", id, err)
	}
	return err != nil, nil
}

func (s *sshSite) AwaitJoin(id string) {
	for end := time.Now().Add(joinTimeout); time.Now().Before(end); time.Sleep(adminclient.RetryInterval) {
		if st := s.status(id); st.Responded() && st.ClusterID != "" {
			return
		}
	}
}

func (s *sshSite) MarkReverted(id, dir string) error {
	return s.step("marking the reverted data of", id, `touch "$1"`, path.Join(dir, revertedFile))
}

func (s *sshSite) Recover(id, oldDir, newDir string, flags ...string) error {
	n, _ := s.plan.node(id)
	args := []string{"recover", oldDir, newDir, "--peer-addr", n.addr(connect.PeerPort)}
	return s.createDirectory("recovering", id, newDir, nil, append(args, flags...))
}

func (s *sshSite) Rebuild(id string, archive []byte, newDir string, flags ...string) error {
	n, _ := s.plan.node(id)
	store := cmp.Or(configured(s.configs[id], "log-store"), cluster.LogStoreWAL)
	args := []string{"rebuild-dir", newDir, id, n.addr(connect.PeerPort), "--log-store", store}
	return s.createDirectory("rebuilding", id, newDir, bytes.NewReader(archive), append(args, flags...))
}

// createDirectory runs holdfast on a node's host, unless dir exists.
func (s *sshSite) createDirectory(doing, id, dir string, stdin io.Reader, args []string) error {
	// Root may also have created the directories from the base down to dir: on a new disk, or in an interrupted run.
	const line = `base=$1 dir=$2 owner=` + servecmd.ServiceUser + `:; shift 2
		(umask 022 && mkdir -p "$(dirname "$base")") && { [ -e "$dir" ] || holdfast "$@"; } && chown -R $owner "$dir" &&
		while [ "$dir" != "$base" ]; do dir=$(dirname "$dir") && chown $owner "$dir" || exit; done`
	base, _ := recovery.SplitDir(dir)

	s.Say("%s %s", doing, id)
	cmd := s.commandOn(id, line, append([]string{base, dir}, args...)...)
	cmd.Stdin = stdin
	if _, err := recoverycli.Output(cmd); err != nil {
		return fmt.Errorf("%s %s: %w", doing, id, err)
	}
	return nil
}

func (s *sshSite) Push(id string) error {
	s.Say("pushing %s", id)
	cmd := s.command("sh", currentScript(s.dir), "push", id)
	cmd.Stderr = s.env.RawErr // the installation's warnings
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("pushing %s: %w", id, err)
	}
	return nil
}

func (s *sshSite) StartUnchanged(id string) error {
	return s.step("starting", id, "systemctl enable --now holdfast")
}

func (s *sshSite) Start(id string) error {
	if err := s.StartUnchanged(id); err != nil {
		return err
	}

	const reportEvery = 10 * time.Second
	started := time.Now()
	reported := started
	for {
		st := s.status(id)
		why := st.NotReadyVoter()
		if err := s.addIfRemoved(id, st); err != nil {
			why = err.Error()
		}
		switch {
		case why == "":
			return nil
		case time.Since(started) > startTimeout:
			return fmt.Errorf("%s is not ready: %s", id, why)
		case time.Since(reported) > reportEvery:
			s.Say("waiting for %s: %s", id, why)
			reported = time.Now()
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// addIfRemoved lets in a node that a recovery has removed, and then started with an empty directory. It needs no record of
// that removal, so it also works after an interruption. A node with other access rules stays out: an operator has removed it.
func (s *sshSite) addIfRemoved(id string, st adminclient.NodeStatus) error {
	isWaiting := st.Responded() && st.Role == adminapi.RoleRemoved && st.ClusterID == ""
	if !isWaiting {
		return nil
	}

	var members []string
	for _, n := range s.nodes {
		if n.ID == id && n.Copy.OtherRules {
			return fmt.Errorf(`it was removed, and has other access rules: run "cluster.sh push %s", and repeat the command`, id)
		}
		if n.HasLeader() {
			members = append(members, n.ID)
		}
	}
	if len(members) == 0 {
		return nil // the status says how to add it
	}

	c := s.adminClient(members...)
	c.Timeout = changeTimeout
	done, err := c.AddMember(s.ctx, id, "")
	if err == nil {
		s.Say("%s", done.Done)
	}
	return err
}

package servecmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// openError adds the remedy to an error from opening the node's data directory or its peer port.
func (c *serveConfig) openError(err error) error {
	var listen *net.OpError
	if errors.As(err, &listen) && listen.Op == "listen" {
		return exit.Errorf(exit.Failed, "%v; %s", err, listenRemedy("peer", c.node.PeerAddr, err))
	}
	return c.dataDirError(err)
}

// stoppedError reports the failure of a running node.
func (c *serveConfig) stoppedError(err error) error {
	return c.dataDirError(fmt.Errorf("node %s stopped: %w", c.node.NodeID, err))
}

// dataDirError adds the remedy to an error that says that the node may not use its files.
func (c *serveConfig) dataDirError(err error) error {
	dir := absolute(c.node.DataDir)
	switch {
	case errors.As(err, new(*net.OpError)): // a socket can be denied too
	case hasErrno(err, syscall.EROFS):
		mounts, _ := os.ReadFile("/proc/self/mountinfo")
		return readOnlyError(err, dir, string(mounts))
	case hasErrno(err, syscall.EACCES), hasErrno(err, syscall.EPERM):
		return exit.Errorf(exit.Failed, "%v; %s", err, ownershipRemedy(dir))
	}
	return exit.Errorf(exit.Failed, "%v", err)
}

// hasErrno also looks at the end of the text, because Raft's snapshot store does not wrap its errors.
func hasErrno(err error, errno syscall.Errno) bool {
	return errors.Is(err, errno) || strings.HasSuffix(err.Error(), ": "+errno.Error())
}

// ownershipRemedy says how to give dir to this process's user. It offers a recursive chown only for a directory that a
// node has used, because a mistaken --data-dir may be /var/lib.
func ownershipRemedy(dir string) string {
	if _, err := os.Stat(filepath.Join(dir, "node.json")); err == nil {
		return fmt.Sprintf("as root, run: chown -R %s %s", userName(), cli.ShellQuote(resolveLinks(dir)))
	}
	if _, err := os.Stat(dir); err == nil {
		return fmt.Sprintf("give %s, with its contents, to user %s", dir, userName())
	}

	remedy := fmt.Sprintf("create %s and give it, with its contents, to user %s", dir, userName())
	if within(dir, "/home", "/root", "/run/user") {
		remedy += "; the systemd unit also hides home directories (ProtectHome=), so choose another place and list it in ReadWritePaths="
	}
	return remedy
}

// readOnlyError explains why dir is read-only. A sandbox is a mistake in the configuration, which no restart
// cures, so it gets the exit code after which systemd gives up. A disk can become writable again.
func readOnlyError(err error, dir, mountinfo string) error {
	if isReadOnlyView(dir, mountinfo) {
		return exit.Configf("%v; under systemd, %s; in a container, mount a writable volume there", err, allowWrites(dir))
	}
	return exit.Errorf(exit.Failed, "%v; check the disk and mount it read-write; under systemd, also %s", err, allowWrites(dir))
}

func allowWrites(dir string) string {
	if strings.Contains(dir, " ") {
		dir = strconv.Quote(dir)
	}
	return fmt.Sprintf(`run "systemctl edit holdfast" and add ReadWritePaths=%s to the [Service] section`, dir)
}

// isReadOnlyView reports whether dir is under a read-only mount of a file system that is itself writable.
// mountinfo has the format of proc_pid_mountinfo(5).
func isReadOnlyView(dir, mountinfo string) (view bool) {
	dir = resolveLinks(dir)
	longest := 0
	for line := range strings.Lines(mountinfo) {
		fields := strings.Fields(line)
		if len(fields) < 9 {
			continue
		}
		point := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(fields[4])
		if within(dir, point) && len(point) >= longest { // a later mount covers an earlier one
			longest = len(point)
			view = strings.HasPrefix(fields[5], "ro") && strings.HasPrefix(fields[len(fields)-1], "rw")
		}
	}
	return view
}

// unitProperties returns the output of "systemctl show" for holdfast.service, or "".
func (c *serveConfig) unitProperties(ctx context.Context) string {
	if _, err := os.Stat("/run/systemd/system"); err != nil || c.file == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	properties, _ := exec.CommandContext(ctx, "systemctl", "show", "holdfast.service").Output()
	return string(properties)
}

func parseUnit(properties string) map[string]string {
	unit := map[string]string{}
	for line := range strings.Lines(properties) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[name] += value
	}
	return unit
}

// sandboxWarnings describes how the unit's sandbox would treat the data directory, if the unit starts the node with
// this configuration file. --check-config runs outside the sandbox, so trying the directory would show nothing.
func sandboxWarnings(properties, configFile, dir string) []string {
	unit := parseUnit(properties)
	var writable []string
	for _, path := range strings.Fields(unit["ReadWritePaths"]) {
		writable = append(writable, resolveLinks(strings.TrimLeft(path, "-+")))
	}
	for _, name := range strings.Fields(unit["StateDirectory"]) {
		writable = append(writable, resolveLinks("/var/lib/"+name))
	}
	switch resolved := resolveLinks(dir); {
	case !strings.Contains(unit["ExecStart"], configFile+" ") || unit["BindPaths"] != "":
		return nil
	case unit["PrivateTmp"] == "yes" && within(dir, "/tmp", "/var/tmp"):
		return []string{fmt.Sprintf("holdfast.service deletes %s whenever the node stops (PrivateTmp=); choose another --data-dir", dir)}
	case unit["ProtectHome"] == "yes" && within(resolved, "/home", "/root", "/run/user"):
		return []string{fmt.Sprintf("holdfast.service cannot access %s (ProtectHome=); choose another --data-dir and list it in ReadWritePaths=", dir)}
	case unit["ProtectSystem"] == "strict" && !within(resolved, writable...):
		return []string{fmt.Sprintf("holdfast.service cannot write to %s; %s", dir, allowWrites(dir))}
	}
	return nil
}

// within reports whether path is one of the directories or lies under one.
func within(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
	})
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// resolveLinks resolves the symbolic links in the part of path that exists.
func resolveLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolveLinks(parent), filepath.Base(path))
	}
	return path
}

func userName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return strconv.Itoa(os.Getuid())
}

package servecmd

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

func TestOpenErrorsNameTheRemedy(t *testing.T) {
	listen := func(cause error) error {
		return fmt.Errorf("listen for peers: %w", &net.OpError{Op: "listen", Net: "tcp", Err: cause})
	}
	mkdir := func(errno syscall.Errno) error { return &fs.PathError{Op: "mkdir", Path: "dir", Err: errno} }
	for _, c := range []struct {
		err       error
		dir, want string
	}{
		{listen(os.NewSyscallError("bind", syscall.EADDRINUSE)), "", "change --peer-addr or stop the process"},
		{listen(os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)), "", "does not have the address 10.0.0.1: set --peer-addr"},
		{listen(os.NewSyscallError("bind", syscall.EACCES)), "", "may not listen on port 80"},
		{listen(&net.DNSError{Err: "no such host"}), "", "does not resolve"},
		{mkdir(syscall.EROFS), "/srv/hf", "ReadWritePaths=/srv/hf "},
		{mkdir(syscall.EROFS), "/srv/my disk/", `ReadWritePaths="/srv/my disk" `},
		{mkdir(syscall.EACCES), "/srv/hf", "create /srv/hf and give it, with its contents, to user "},
		{mkdir(syscall.EACCES), "/home/hf", "ProtectHome="},
	} {
		var cfg serveConfig
		cfg.node.DataDir, cfg.node.PeerAddr = c.dir, "10.0.0.1:80"
		text := cfg.openError(c.err).Error()
		if !strings.Contains(text, c.want) || strings.Contains(text, "process") != strings.Contains(c.want, "process") {
			t.Errorf("%v: got %q, want %q", c.err, text, c.want)
		}
	}
}

func TestDeniedAccessNamesTheRemedy(t *testing.T) {
	used, unused := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(used, "node.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	open := func(errno syscall.Errno) error { return &fs.PathError{Op: "open", Path: "file", Err: errno} }
	flattened := func(errno syscall.Errno) error { return errors.New(open(errno).Error()) }
	for _, c := range []struct {
		err       error
		dir, want string
	}{
		{open(syscall.EACCES), used, "; as root, run: chown -R "},
		{open(syscall.EPERM), used, "; as root, run: chown -R "},
		{flattened(syscall.EACCES), used, "; as root, run: chown -R "},
		{open(syscall.EACCES), unused, "; give " + unused + ", with its contents"},
		{open(syscall.EROFS), used, "; check the disk and mount it read-write"},
		{flattened(syscall.EROFS), used, "; check the disk and mount it read-write"},
		{open(syscall.EIO), used, ""},
		{&net.OpError{Op: "accept", Err: syscall.EPERM}, used, ""},
	} {
		var cfg serveConfig
		cfg.node.DataDir = c.dir
		for _, err := range []error{cfg.openError(c.err), cfg.stoppedError(c.err)} {
			_, remedy, _ := strings.Cut(err.Error(), c.err.Error())
			if !strings.HasPrefix(remedy, c.want) || (c.want == "" && remedy != "") {
				t.Errorf("got %q, want the remedy %q", err, c.want)
			}
		}
	}
}

// systemd must give up on a directory that its sandbox makes read-only, but not on a disk that has failed.
func TestReadOnlyDataDirectoryExitCode(t *testing.T) {
	const mounts = `20 1 8:1 / / ro,relatime shared:1 - ext4 /dev/sda1 rw,errors=remount-ro
21 20 8:17 / /absent/failed ro,relatime - ext4 /dev/sdb1 ro
22 20 8:33 / /absent/my\040disk ro,relatime - ext4 /dev/sdc1 rw
23 22 8:33 / /absent/my\040disk rw,relatime - ext4 /dev/sdc1 rw,emergency_ro
`
	for dir, want := range map[string]int{
		"/absent/hf": exit.Config, "/absent/failed-not": exit.Config, "/absent/failed/hf": exit.Failed, "/absent/my disk": exit.Failed,
	} {
		if e := exit.Of(readOnlyError(syscall.EROFS, dir, mounts)); e.Code != want || !strings.Contains(e.Text, "ReadWritePaths=") {
			t.Errorf("%s: got code %d and %q, want code %d", dir, e.Code, e.Text, want)
		}
	}
}

func TestSandboxWarnings(t *testing.T) {
	const unit = `ExecStart={ path=holdfast ; argv[]=holdfast serve --config /etc/holdfast/holdfast.yaml ; ignore_errors=no }
StateDirectory=holdfast
ReadWritePaths=-/absent/a /absent/b
PrivateTmp=yes
ProtectHome=yes
ProtectSystem=strict
`
	for dir, want := range map[string]string{
		"/var/lib/holdfast": "", "/var/lib/holdfast/n1": "", "/absent/a/hf": "", "/absent/b": "",
		"/var/lib/holdfast2": "ReadWritePaths=/var/lib/holdfast2", "/srv/hf": "ReadWritePaths=/srv/hf",
		"/var/tmp/hf": "PrivateTmp=", "/root/hf": "ProtectHome=",
	} {
		got := strings.Join(sandboxWarnings(unit, "/etc/holdfast/holdfast.yaml", dir), "")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
		if got := sandboxWarnings(unit, "/etc/other.yaml", dir); got != nil {
			t.Errorf("%s in a file that the unit does not use: %q", dir, got)
		}
	}
}

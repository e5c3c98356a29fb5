package clustertest

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is a small file system of its own (ext4 on a loop device), for what only a
// real one can do: be full, hang, fail, and lose what was not synced.
type Disk struct {
	t            testing.TB
	image, mount string
}

// keeper thaws and unmounts a disk when its standard input ends: when the test is over,
// or when its process is gone, however that came. A disk that stays frozen would hang
// whoever cleans up the directory.
const keeper = `cat > /dev/null; fsfreeze -u "$0" 2> /dev/null
i=0; until umount "$0"; do i=$((i+1)); [ $i -lt 600 ] || exit 1; sleep 0.1; done 2> /dev/null`

// NewDisk makes a disk and mounts it until the end of the test. Where that is not
// possible (it takes root and a loop device) the test is skipped, and says so.
func NewDisk(t testing.TB, megabytes int64) *Disk {
	t.Helper()
	dir := t.TempDir()
	d := &Disk{t: t, image: filepath.Join(dir, "image"), mount: filepath.Join(dir, "disk")}
	err := errors.Join(os.Mkdir(d.mount, 0o755), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, megabytes<<20))
	if err != nil {
		t.Fatal(err)
	}
	if err := runEach([]string{"mkfs.ext4", "-q", "-m", "0", d.image}, []string{"mount", "-o", "loop", d.image, d.mount}); err != nil {
		t.Skipf("NOT TESTED: a disk that fails needs root and a loop device: %v", err)
	}
	keep := exec.Command("sh", "-c", keeper, d.mount)
	keep.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := keep.StdinPipe()
	if err == nil {
		err = keep.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		if err := keep.Wait(); err != nil {
			t.Errorf("unmount %s: %v", d.mount, err)
		}
	})
	return d
}

// Path is where a file or directory of this name lies on the disk.
func (d *Disk) Path(name string) string { return filepath.Join(d.mount, name) }

// Fill writes until there is no room, not for a block; Free makes some again.
func (d *Disk) Fill() {
	d.t.Helper()
	if err := os.Mkdir(d.Path("filler"), 0o755); err != nil {
		d.t.Fatal(err)
	}
	for i, size := 0, int64(math.MaxInt64); ; i++ {
		f, err := os.Create(d.Path(fmt.Sprint("filler/", i)))
		if err == nil {
			_, err = io.CopyN(f, zeroes{}, size)
			err = errors.Join(err, f.Sync(), f.Close())
		}
		switch {
		case err == nil:
		case !errors.Is(err, unix.ENOSPC):
			d.t.Fatalf("fill the disk: %v", err)
		case size == 1:
			return
		default:
			size = 1 // one large file leaves some blocks
		}
	}
}

// Free removes what Fill wrote.
func (d *Disk) Free() {
	d.t.Helper()
	if err := os.RemoveAll(d.Path("filler")); err != nil {
		d.t.Fatal(err)
	}
}

// zeroes is an endless reader.
type zeroes struct{}

func (zeroes) Read(p []byte) (int, error) { return len(p), nil }

// What linux/fs.h and ext4's ext4.h name FIFREEZE, FITHAW and EXT4_IOC_SHUTDOWN.
const (
	fiFreeze     = 0xC0045877
	fiThaw       = 0xC0045878
	ext4Shutdown = 0x8004587D
)

func (d *Disk) ioctl(what string, req uint, arg int) {
	d.t.Helper()
	f, err := os.Open(d.mount)
	if err == nil {
		defer f.Close()
		err = unix.IoctlSetPointerInt(int(f.Fd()), req, arg)
	}
	if err != nil {
		d.t.Fatalf("%s the disk: %v", what, err)
	}
}

// Freeze makes every write hang, until Thaw. A process that writes meanwhile cannot
// even die: the kernel keeps it, with its sockets, until then.
func (d *Disk) Freeze() {
	d.t.Helper()
	d.ioctl("freeze", fiFreeze, 0)
}

// Thaw ends what Freeze began.
func (d *Disk) Thaw() {
	d.t.Helper()
	d.ioctl("thaw", fiThaw, 0)
}

// Break makes everything fail from now on, and forgets what was not synced, as a cut
// of the power does. The disk is good again after Repair.
func (d *Disk) Break() {
	d.t.Helper()
	const withoutFlushing = 2
	d.ioctl("break", ext4Shutdown, withoutFlushing)
}

// Repair mounts the disk anew. Nothing may use it. What is mounted is a copy of the image: a container that
// was started meanwhile has all mounts for as long as it lives, and for the same image the kernel would
// take the broken file system up again.
func (d *Disk) Repair() {
	d.t.Helper()
	d.unmount()
	next := d.image + ".next"
	if err := runEach(
		[]string{"cp", "--sparse=always", d.image, next},
		[]string{"mv", next, d.image},
		[]string{"mount", "-o", "loop", d.image, d.mount},
	); err != nil {
		d.t.Fatalf("repair the disk: %v", err)
	}
}

// unmount waits for the kernel to let go of what a dead process had open.
func (d *Disk) unmount() {
	d.t.Helper()
	Within(d.t, 10*time.Second, func() error { return runEach([]string{"umount", d.mount}) })
}

// runEach runs commands, up to the first that fails.
func runEach(cmds ...[]string) error {
	for _, cmd := range cmds {
		if out, err := exec.Command(cmd[0], cmd[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w %s", strings.Join(cmd, " "), err, out)
		}
	}
	return nil
}

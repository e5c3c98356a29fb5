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

// Disk is a small ext4 file system on a loop device. Unlike a mock it can really fill up, hang, fail and
// lose unsynced writes.
type Disk struct {
	t            testing.TB
	image, mount string
}

// unmountScript thaws and unmounts a disk when its standard input closes, which happens when the test
// ends or its process dies. A disk that stayed frozen would hang any process that removes the directory.
const unmountScript = `cat > /dev/null; fsfreeze -u "$0" 2> /dev/null
i=0; until umount "$0"; do i=$((i+1)); [ $i -lt 600 ] || exit 1; sleep 0.1; done 2> /dev/null`

// NewDisk creates a disk and mounts it until the end of the test. Without root and a loop device, it
// skips the test with a message.
func NewDisk(t testing.TB, megabytes int64) *Disk {
	t.Helper()
	dir := t.TempDir()
	d := &Disk{t: t, image: filepath.Join(dir, "image"), mount: filepath.Join(dir, "disk")}
	err := errors.Join(os.Mkdir(d.mount, 0o755), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, megabytes<<20))
	if err != nil {
		t.Fatal(err)
	}
	if err := runEach([]string{"mkfs.ext4", "-q", "-m", "0", d.image}, []string{"mount", "-o", "loop", d.image, d.mount}); err != nil {
		t.Skipf("NOT TESTED: disk faults need root and a loop device: %v", err)
	}
	keep := exec.Command("sh", "-c", unmountScript, d.mount)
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

// Path returns the path of a file or directory on the disk.
func (d *Disk) Path(name string) string { return filepath.Join(d.mount, name) }

// Fill writes files until not one block is free.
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
			size = 1 // a large file leaves a few blocks free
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

// FIFREEZE and FITHAW from linux/fs.h, and EXT4_IOC_SHUTDOWN from ext4.h.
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

// Freeze makes every write hang until Thaw. A process that is blocked in a write cannot even exit: the
// kernel keeps it, and its sockets, until then.
func (d *Disk) Freeze() {
	d.t.Helper()
	d.ioctl("freeze", fiFreeze, 0)
	// If the test fails before Thaw, the cleanup that kills a blocked process would wait forever.
	d.t.Cleanup(func() { _ = runEach([]string{"fsfreeze", "-u", d.mount}) })
}

// Thaw undoes Freeze.
func (d *Disk) Thaw() {
	d.t.Helper()
	d.ioctl("thaw", fiThaw, 0)
}

// Break simulates a power failure: it discards unsynced writes and fails all I/O until Repair.
func (d *Disk) Break() {
	d.t.Helper()
	const withoutFlushing = 2
	d.ioctl("break", ext4Shutdown, withoutFlushing)
}

// Repair remounts the disk, which must not be in use. It mounts a copy of the image. A process in a
// mount namespace created meanwhile keeps the old mount alive, and for the same image the kernel would
// reuse the broken file system.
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

// unmount retries until the kernel has closed the files of a dead process.
func (d *Disk) unmount() {
	d.t.Helper()
	Within(d.t, 10*time.Second, func() error { return runEach([]string{"umount", d.mount}) })
}

// runEach runs commands in order and stops at the first failure.
func runEach(cmds ...[]string) error {
	for _, cmd := range cmds {
		if out, err := exec.Command(cmd[0], cmd[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w %s", strings.Join(cmd, " "), err, out)
		}
	}
	return nil
}

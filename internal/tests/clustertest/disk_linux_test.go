//go:build integration

package clustertest

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// TestRepairBesideAContainer checks that a repaired disk has exactly the synced data, even while a
// process in its own mount namespace (as in TestMovedAddresses) keeps the broken file system mounted.
func TestRepairBesideAContainer(t *testing.T) {
	t.Parallel()
	disk := NewDisk(t, 16)
	container := exec.Command("cat")
	container.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	in, err := container.StdinPipe()
	if err == nil {
		err = container.Start()
	}
	if err != nil {
		t.Skipf("NOT TESTED: a container needs a mount namespace: %v", err)
	}
	defer func() { _, _ = in.Close(), container.Wait() }()

	f, err := os.Create(disk.Path("file"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteString("synced")
	err = errors.Join(err, f.Sync())
	_, more := f.WriteString(", and not")
	if err := errors.Join(err, more, f.Close()); err != nil {
		t.Fatal(err)
	}
	disk.Break()
	disk.Repair()
	if got, err := os.ReadFile(disk.Path("file")); err != nil || string(got) != "synced" {
		t.Errorf("the file has %q, %v; want what was synced", got, err)
	}
	if err := os.WriteFile(disk.Path("new"), nil, 0o600); err != nil {
		t.Error(err)
	}
}

// A test that fails while a disk is frozen must thaw it before it waits for the processes that write to it.
func TestFrozenDiskThawsBeforeEarlierCleanups(t *testing.T) {
	t.Parallel()
	d := NewDisk(t, 8)
	t.Cleanup(func() {
		if runEach([]string{"fsfreeze", "-u", d.mount}) == nil {
			t.Error("the disk was still frozen")
		}
	})
	d.Freeze()
}

package storage

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"
)

// After a downgrade, the store refuses what a newer version wrote and names the remedy. It must not report
// corruption: an operator who followed that advice would delete what the node has acknowledged, on every
// node that was downgraded.
func TestNewerFormatIsRefused(t *testing.T) {
	t.Parallel()
	edit := func(name, from, to string) func(*testing.T, *testDir) {
		return func(t *testing.T, d *testDir) {
			path := filepath.Join(d.Dir, name)
			old, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			changed := bytes.Replace(old, []byte(from), []byte(to), 1)
			if bytes.Equal(old, changed) {
				t.Fatalf("%s does not contain %q", name, from)
			}
			if err := os.WriteFile(path, changed, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for what, change := range map[string]func(*testing.T, *testDir){
		"identity field":  edit(IdentityFile, `{`, `{"site": "b", `),
		"identity format": edit(IdentityFile, `"format": 1`, `"format": 2`),
		"watermark":       edit(watermarkName, watermarkMagic, "hfmark02"),
		"log store": func(t *testing.T, d *testDir) {
			s := &Store{dir: d.Dir, guard: &failStop{onFail: func(err error) { t.Error(err) }}}
			if err := errors.Join(s.openBolt(), s.openChecksummed(), s.checksummed.Set(keyLogStore, []byte("tape")), s.Close()); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			d := usedDir(t)
			change(t, d)
			err := d.tryOpen()
			if err == nil {
				t.Fatal("Open succeeded")
			}
			if text := err.Error(); !strings.Contains(text, "start that version on this node; no data is corrupt") || strings.Contains(text, "remove") {
				t.Fatal(err)
			}
		})
	}
}

// failingDisk fails every read.
type failingDisk struct{ err error }

func (d failingDisk) ReadAt([]byte, int64) (int, error) { return 0, d.err }

func TestReadErrorIsNotCorruption(t *testing.T) {
	if _, err := readBoltMeta(failingDisk{unix.EIO}, 1<<20); !errors.Is(err, unix.EIO) {
		t.Error(err)
	}
	if _, err := readBoltMeta(failingDisk{io.EOF}, 1<<20); err == nil || errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

// Neither free space nor a repair cures these, and advice to that effect would come before the command's own.
func TestDeniedAccessIsNoDiskFault(t *testing.T) {
	t.Parallel()
	for _, why := range []error{unix.EACCES, unix.EPERM, unix.EROFS} {
		for _, failing := range []Op{opOpenBolt, opOpenLog} {
			d := usedDir(t)
			d.Hook = func(op Op, _ uint64, _ bool) error {
				if op == failing {
					return why
				}
				return nil
			}
			if err := d.tryOpen(); !errors.Is(err, why) || !strings.HasSuffix(err.Error(), why.Error()) {
				t.Errorf("%s: %v", failing, err)
			}
		}
	}
}

// A full or briefly unavailable disk is no reason to delete the data.
func TestFullDiskIsNotCorruption(t *testing.T) {
	t.Parallel()
	for _, why := range []error{unix.ENOSPC, unix.EIO} {
		d := usedDir(t)
		d.Hook = func(op Op, _ uint64, _ bool) error {
			if op == opOpenBolt {
				return why
			}
			return nil
		}
		err := d.tryOpen()
		if err == nil || !errors.Is(err, why) || !strings.Contains(err.Error(), "delete nothing") || strings.Contains(err.Error(), "corrupt") {
			t.Error(err)
		}
	}
	// Neither is a segment that cannot be opened, here because of a symlink loop.
	dir := t.TempDir()
	if err := openTestLog(t, dir, false).Close(); err != nil {
		t.Fatal(err)
	}
	name := files(t, dir, "wal/*.wal")[0]
	if err := errors.Join(os.Remove(name), os.Symlink(name, name)); err != nil {
		t.Fatal(err)
	}
	_, err := openWAL(dir, true, walFS{fail: func(err error) { t.Error(err) }}, hclog.NewNullLogger())
	if !errors.Is(err, unix.ELOOP) || !strings.Contains(err.Error(), "delete nothing") || strings.Contains(err.Error(), "corrupt") {
		t.Error(err)
	}
}

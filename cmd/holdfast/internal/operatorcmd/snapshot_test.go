package operatorcmd

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDecompress(t *testing.T) {
	const text = "an archive"
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	zipped := b.String()
	read := func(in string) ([]byte, error) {
		r, err := decompress(strings.NewReader(in), len(text))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	}
	for _, in := range []string{text, zipped} {
		if got, err := read(in); err != nil || string(got) != text {
			t.Errorf("%q: got %q, %v", in, got, err)
		}
	}
	for in, want := range map[string]string{
		zipped[:3]:                          "truncated or corrupt",
		zipped[:len(zipped)-1]:              "truncated or corrupt",
		zipped[:len(zipped)-8] + "checksum": "truncated or corrupt",
		zipped + zipped:                     "maximum size",
		"\x28\xb5\x2f\xfd...":               "zstd -dc FILE >",
		"\xfd7zXZ\x00...":                   "xz -dc FILE >",
		"BZh9...":                           "bzip2 -dc FILE >",
	} {
		if _, err := read(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", in, err, want)
		}
	}
}

// zeros is an endless stream that counts what is read.
type zeros int

func (z *zeros) Read(p []byte) (int, error) {
	clear(p)
	*z += zeros(len(p))
	return len(p), nil
}

func TestWhatIsNoBackupIsRejectedAtOnce(t *testing.T) {
	var read zeros
	if _, _, err := verifyBackup("zeros", &read, io.Discard); err == nil || read > 1<<20 {
		t.Errorf("read %d bytes: %v", read, err)
	}
	path := filepath.Join(t.TempDir(), "sparse")
	if err := os.WriteFile(path, nil, 0o600); err != nil || os.Truncate(path, 3e9) != nil {
		t.Fatal("cannot create a sparse file")
	}
	if _, _, err := ReadBackup(path, io.Discard); err == nil || !strings.Contains(err.Error(), "maximum size of a backup") {
		t.Errorf("a file of 3 GB: %v", err)
	}
}

// Only the temporary files of killed backups are removed.
func TestRemoveStaleTemps(t *testing.T) {
	dir, long := t.TempDir(), time.Now().Add(-2*time.Hour)
	for name, at := range map[string]time.Time{".holdfast-123": long, ".holdfast-456": time.Now(), ".holdfast-notes": long, "prod.tar": long} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	removeStaleTemps(dir)
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 3 || left[0].Name() != ".holdfast-456" {
		t.Errorf("left: %v, %v", left, err)
	}
}

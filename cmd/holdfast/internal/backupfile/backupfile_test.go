package backupfile

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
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
	if _, _, err := Verify("zeros", &read, Options{}); err == nil || read > 1<<20 {
		t.Errorf("read %d bytes: %v", read, err)
	}
	path := filepath.Join(t.TempDir(), "sparse")
	if err := os.WriteFile(path, nil, 0o600); err != nil || os.Truncate(path, 3e9) != nil {
		t.Fatal("cannot create a sparse file")
	}
	if _, _, err := Read(path, Options{}); err == nil || !strings.Contains(err.Error(), "maximum size of a backup") {
		t.Errorf("a file of 3 GB: %v", err)
	}
}

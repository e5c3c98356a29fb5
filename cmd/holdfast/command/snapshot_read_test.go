package command

import (
	"bytes"
	"compress/gzip"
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
	for _, in := range []string{text, zipped} {
		if got, err := decompress([]byte(in), len(text)); err != nil || string(got) != text {
			t.Errorf("%q: got %q, %v", in, got, err)
		}
	}
	for in, want := range map[string]string{
		zipped[:3]:                          "truncated or corrupt",
		zipped[:len(zipped)-1]:              "truncated or corrupt",
		zipped[:len(zipped)-8] + "checksum": "truncated or corrupt",
		zipped + zipped:                     "maximum size",
		"\x28\xb5\x2f\xfd...":               "zstd -dc",
		"\xfd7zXZ\x00...":                   "xz -dc",
		"BZh9...":                           "bzip2 -dc",
	} {
		if _, err := decompress([]byte(in), len(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", in, err, want)
		}
	}
}

package command

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"

	"github.com/holdfast-lock/holdfast/cluster/backup"
)

// stdio is the file name that stands for standard input or output.
const stdio = "-"

// loadBackup is readBackup for a command's argument, which may be stdio.
func (a *app) loadBackup(arg string) (m backup.Manifest, archive []byte, err error) {
	if arg != stdio {
		return readBackup(arg)
	}
	if a.In == nil || isTerminal(a.In) {
		return m, nil, usagef("standard input is not a file or a pipe: redirect it from a backup, or name a file")
	}
	raw, err := io.ReadAll(io.LimitReader(a.In, backup.MaxBytes))
	if err != nil {
		return m, nil, failf(ExitFailed, "%v", err)
	}
	return verifyBackup("standard input", raw)
}

// readBackup reads and verifies a backup file. The returned archive is not compressed.
func readBackup(path string) (m backup.Manifest, archive []byte, err error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return m, nil, failf(ExitFailed, "%v", err)
	}
	return verifyBackup(path, raw)
}

func verifyBackup(source string, raw []byte) (m backup.Manifest, archive []byte, err error) {
	if archive, err = decompress(raw, backup.MaxBytes); err == nil {
		m, _, err = backup.Read(bytes.NewReader(archive))
	}
	if err != nil {
		return m, nil, failf(ExitFailed, "%s: %v", source, err)
	}
	return m, archive, nil
}

// otherCompressors maps the magic numbers of unsupported formats to the programs that write them.
var otherCompressors = map[string]string{"\x28\xb5\x2f\xfd": "zstd", "\xfd7zXZ\x00": "xz", "BZh": "bzip2"}

// decompress returns the content of a gzip file, which must not exceed limit bytes, or raw itself if it is
// not compressed.
func decompress(raw []byte, limit int) ([]byte, error) {
	for magic, program := range otherCompressors {
		if bytes.HasPrefix(raw, []byte(magic)) {
			return nil, fmt.Errorf("compressed with %s, and only gzip is supported: pipe it through \"%[1]s -dc\" and use - as the file name", program)
		}
	}
	if !bytes.HasPrefix(raw, []byte("\x1f\x8b")) {
		return raw, nil
	}
	r, err := gzip.NewReader(bytes.NewReader(raw))
	if err == nil {
		raw, err = io.ReadAll(io.LimitReader(r, int64(limit)+1))
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("the gzip data is truncated or corrupt: %w", err)
	case len(raw) > limit:
		return nil, fmt.Errorf("decompresses to more than %d bytes, the maximum size of a backup", limit)
	}
	return raw, nil
}

package operatorcmd

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/fsm"
)

// stdio is the file name that stands for standard input or output.
const stdio = "-"

// LoadBackup is ReadBackup for a command's argument, which may be stdio.
func LoadBackup(env *cli.Env, arg string, archive io.Writer) (backup.Manifest, *fsm.Table, error) {
	if arg != stdio {
		return ReadBackup(arg, archive)
	}
	if env.In == nil || cli.IsTerminal(env.In) {
		return backup.Manifest{}, nil, exit.Usagef("standard input is not a file or a pipe: redirect it from a backup, or name a file")
	}
	return verifyBackup("standard input", env.In, archive)
}

// ReadBackup verifies a backup file, and copies it to archive without compression.
func ReadBackup(path string, archive io.Writer) (backup.Manifest, *fsm.Table, error) {
	f, err := os.Open(path)
	if err != nil {
		return backup.Manifest{}, nil, exit.Errorf(exit.Failed, "%v", err)
	}
	defer f.Close()

	info, err := f.Stat()
	if err == nil && info.IsDir() {
		return backup.Manifest{}, nil, exit.Errorf(exit.Failed, "%s is a directory: name one backup file in it; "+
			`"holdfast snapshot inspect FILE" shows when each was taken`, path)
	}
	if err == nil && info.Size() > backup.MaxBytes {
		return backup.Manifest{}, nil, exit.Errorf(exit.Failed, "%s: %v", path, errTooLarge(backup.MaxBytes))
	}
	return verifyBackup(path, f, archive)
}

// verifyBackup verifies a backup as it reads it, so that anything else is rejected by its first bytes. It copies
// the backup to archive, without compression.
func verifyBackup(source string, r io.Reader, archive io.Writer) (m backup.Manifest, table *fsm.Table, err error) {
	in, err := decompress(r, backup.MaxBytes)
	if err == nil {
		if m, table, err = backup.Read(io.TeeReader(in, archive)); err == nil {
			_, err = io.Copy(io.Discard, in) // gzip's checksum comes last
		}
		if in.err != nil { // it explains why the archive is incomplete
			err = in.err
		}
	}
	if err != nil {
		return m, nil, exit.Errorf(exit.Failed, "%s: %v", source, err)
	}
	return m, table, nil
}

func errTooLarge(limit int) error {
	return fmt.Errorf("larger than %d bytes, the maximum size of a backup; check that it is the right file", limit)
}

// otherCompressors maps the magic numbers of unsupported formats to the programs that write them.
var otherCompressors = map[string]string{"\x28\xb5\x2f\xfd": "zstd", "\xfd7zXZ\x00": "xz", "BZh": "bzip2"}

// content reads a file's content up to a limit, and remembers why it failed.
type content struct {
	r           io.Reader
	zipped      bool
	read, limit int
	err         error
}

// decompress returns the content of a gzip file, or the input itself if it is not compressed.
func decompress(r io.Reader, limit int) (*content, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	start, _ := in.Peek(8) // the next read meets the error again
	for magic, program := range otherCompressors {
		if bytes.HasPrefix(start, []byte(magic)) {
			return nil, fmt.Errorf("compressed with %s, and only gzip is supported: decompress it with \"%[1]s -dc FILE >NEW-FILE\", and name the new file", program)
		}
	}
	if !bytes.HasPrefix(start, []byte("\x1f\x8b")) {
		return &content{r: in, limit: limit}, nil
	}
	unzipped, err := gzip.NewReader(in)
	if err != nil {
		return nil, gzipError(err)
	}
	return &content{r: unzipped, zipped: true, limit: limit}, nil
}

func gzipError(err error) error { return fmt.Errorf("the gzip data is truncated or corrupt: %w", err) }

func (c *content) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.read += n
	switch {
	case c.read > c.limit:
		c.err = errTooLarge(c.limit)
	case err == nil || err == io.EOF:
		return n, err
	case c.zipped:
		c.err = gzipError(err)
	default:
		c.err = err
	}
	return 0, c.err
}

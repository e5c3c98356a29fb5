// Package backupfile reads and verifies the backup that a command is given, which may be gzipped.
package backupfile

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/fsm"
)

// Stdio is the file name that stands for standard input or output.
const Stdio = "-"

// Options say how to read a backup. The zero value only verifies it.
type Options struct {
	// Archive gets a copy of the backup, without compression.
	Archive io.Writer
	// MaxTableBytes limits the memory of the backup's locks. A larger table is not read to its end, and the result
	// is its unverified manifest and [fsm.ErrSnapshotTooLarge].
	MaxTableBytes int
}

// Load is Read for a command's argument, which may be Stdio.
func Load(env *cli.Env, arg string, o Options) (backup.Manifest, *fsm.Table, error) {
	if arg != Stdio {
		return Read(arg, o)
	}
	if env.In == nil || cli.IsTerminal(env.In) {
		return backup.Manifest{}, nil, exit.Usagef("standard input is not a file or a pipe: redirect it from a backup, or name a file")
	}
	return Verify("standard input", env.In, o)
}

// Read is Verify for a file.
func Read(path string, o Options) (backup.Manifest, *fsm.Table, error) {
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
	return Verify(path, f, o)
}

// Verify checks a backup as it reads it, so that anything else is rejected by its first bytes. Its errors name source.
func Verify(source string, r io.Reader, o Options) (backup.Manifest, *fsm.Table, error) {
	m, table, err := decode(r, o)
	switch {
	case errors.Is(err, fsm.ErrSnapshotTooLarge):
		return m, nil, err
	case err != nil:
		return m, nil, exit.Errorf(exit.Failed, "%s: %v", source, err)
	}
	return m, table, nil
}

func decode(r io.Reader, o Options) (backup.Manifest, *fsm.Table, error) {
	in, err := decompress(r, backup.MaxBytes)
	if err != nil {
		return backup.Manifest{}, nil, err
	}

	archive := io.TeeReader(in, cmp.Or(o.Archive, io.Discard))
	m, table, err := backup.ReadWithin(archive, cmp.Or(o.MaxTableBytes, math.MaxInt))
	if err == nil {
		_, err = io.Copy(io.Discard, in) // gzip's checksum comes last
	}
	return m, table, cmp.Or(in.err, err) // in.err explains why the archive is incomplete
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

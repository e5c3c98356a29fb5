package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// JSON allows trailing spaces, so only the limit tells these files apart.
func TestSmallFilesHaveALimit(t *testing.T) {
	for _, name := range []string{MembersFile, OriginFile, IdentityFile} {
		for size, want := range map[int]error{maxSmallFileBytes: nil, maxSmallFileBytes + 1: errFileTooLarge} {
			d := usedDir(t)
			path := filepath.Join(d.Dir, name)
			text := []byte("{}")
			if saved, err := os.ReadFile(path); err == nil {
				text = saved
			}
			text = append(text, bytes.Repeat([]byte(" "), size-len(text))...)
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}

			s, err := Open(d.Options)
			if err == nil {
				_, errMembers := s.LoadEverMembers()
				_, errOrigin := s.LoadOrigin()
				err = errors.Join(errMembers, errOrigin, s.Close())
			}
			if !errors.Is(err, want) {
				t.Errorf("%s with %d bytes: got %v, want %v", name, size, err, want)
			}
		}
	}
}

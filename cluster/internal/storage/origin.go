package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
)

// OriginFile records what the node's cluster descends from. It is separate from node.json, in which released nodes
// accept no new field. A node starts without it, and learns the origin from its peers.
const OriginFile = "origin.json"

// originDoc is the content of OriginFile.
type originDoc struct {
	// Incarnation ties the file to its directory. One that outlives the other files says nothing about the next cluster.
	Incarnation string        `json:"incarnation"`
	Origin      origin.Origin `json:"origin"`
}

// LoadOrigin returns the saved origin, or the zero value if there is none or it is unreadable.
func (s *Store) LoadOrigin() (origin.Origin, error) { return readOrigin(s.dir, s.incarnation()) }

// SaveOrigin durably replaces the saved origin. An error is a storage fault.
func (s *Store) SaveOrigin(o origin.Origin) error {
	raw, err := json.MarshalIndent(originDoc{Incarnation: s.incarnation(), Origin: o}, "", "  ")
	if err != nil {
		return err
	}
	return s.guard.run("write "+OriginFile, s.guard.timeout, func() error {
		return writeFileAtomic(filepath.Join(s.dir, OriginFile), append(raw, '\n'))
	})
}

func (s *Store) incarnation() string { return fmt.Sprintf("%016x", s.Identity.Self.Incarnation) }

func readOrigin(dir, incarnation string) (origin.Origin, error) {
	path := filepath.Join(dir, OriginFile)
	raw, err := readSmallFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return origin.Origin{}, nil
	}
	if err != nil {
		return origin.Origin{}, err
	}

	var doc originDoc
	if err := json.Unmarshal(raw, &doc); err != nil {
		return origin.Origin{}, fmt.Errorf("read %s: %w", path, err)
	}
	if doc.Incarnation != incarnation {
		return origin.Origin{}, nil
	}
	return doc.Origin, nil
}

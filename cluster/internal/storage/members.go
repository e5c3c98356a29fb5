package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

// MembersFile records the node IDs that have ever been members of the node's cluster. A snapshot has only the latest
// configuration, and released nodes accept no new field in it or in node.json. A node starts without the file, and learns
// the IDs from its log and its peers.
const MembersFile = "members.json"

// membersDoc is the content of MembersFile.
type membersDoc struct {
	// Incarnation ties the file to its directory, and so to one cluster ID.
	Incarnation string   `json:"incarnation"`
	EverMembers []string `json:"ever_members"`
}

// LoadEverMembers returns the saved node IDs. There are none if the file is missing, or is from another directory.
func (s *Store) LoadEverMembers() ([]string, error) {
	path := filepath.Join(s.dir, MembersFile)
	raw, err := readSmallFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var doc membersDoc
	if err := json.Unmarshal(raw, &doc); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	if doc.Incarnation != s.incarnation() {
		return nil, nil
	}
	return doc.EverMembers, nil
}

// SaveEverMembers durably replaces the saved node IDs. An error is a storage fault.
func (s *Store) SaveEverMembers(nodes []string) error {
	raw, err := json.MarshalIndent(membersDoc{Incarnation: s.incarnation(), EverMembers: nodes}, "", "  ")
	if err != nil {
		return err
	}
	return s.guard.run("write "+MembersFile, s.guard.timeout, func() error {
		return writeFileAtomic(filepath.Join(s.dir, MembersFile), append(raw, '\n'))
	})
}

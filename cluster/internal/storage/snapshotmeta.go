package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// Raft checksums a snapshot's data, but not its metadata. With a wrong index a node would skip log entries, and with
// a wrong configuration it would count other voters than its peers. The checksum of the metadata has a file of its
// own, which raft and older releases ignore.

// Names in a snapshot's directory.
const (
	snapshotDataName = "state.bin"
	snapshotMetaName = "meta.json"
	snapshotSumName  = "meta.crc"
)

// snapshotNamePattern matches raft's names for finished and unfinished snapshots: term, index and Unix time
// in milliseconds. It does not match a date.
var snapshotNamePattern = regexp.MustCompile(`^\d+-\d+-\d{5,}(\.tmp)?$`)

// parseSnapshotName returns the term, index and time in a snapshot's name.
func parseSnapshotName(id string) (term, index, unixMilli uint64) {
	_, _ = fmt.Sscanf(id, "%d-%d-%d", &term, &index, &unixMilli)
	return term, index, unixMilli
}

// indexInSnapshotName returns the last index of a snapshot without reading its files.
func indexInSnapshotName(id string) uint64 {
	_, index, _ := parseSnapshotName(id)
	return index
}

// CompareSnapshots orders snapshot names by term, index and time.
func CompareSnapshots(a, b string) int {
	termA, indexA, timeA := parseSnapshotName(a)
	termB, indexB, timeB := parseSnapshotName(b)
	return cmp.Or(cmp.Compare(termA, termB), cmp.Compare(indexA, indexB), cmp.Compare(timeA, timeB))
}

// snapshotPaths returns the directories of the finished snapshots in a data directory, the oldest first.
func snapshotPaths(dataDir string) (paths []string, err error) {
	base := filepath.Join(dataDir, SnapshotsDir)
	entries, err := os.ReadDir(base)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return CompareSnapshots(a.Name(), b.Name()) })
	for _, e := range entries {
		if e.IsDir() && snapshotNamePattern.MatchString(e.Name()) && !strings.HasSuffix(e.Name(), TmpSuffix) {
			paths = append(paths, filepath.Join(base, e.Name()))
		}
	}
	return paths, err
}

// newestSnapshotIndex returns the last index of the newest snapshot, intact or not, or 0 if there is none.
func newestSnapshotIndex(dataDir string) (uint64, error) {
	paths, err := snapshotPaths(dataDir)
	if len(paths) == 0 {
		return 0, err
	}
	return indexInSnapshotName(filepath.Base(paths[len(paths)-1])), err
}

// configurationSum returns the content of meta.crc: a CRC-32C of the configuration and its index, and then a CRC-32C
// of those four bytes. The other metadata needs none, because the directory's name and state.bin repeat it.
func configurationSum(conf raft.Configuration, index uint64) []byte {
	text := fmt.Appendf(nil, "%d\n", index)
	for _, s := range conf.Servers {
		text = fmt.Appendf(text, "%d %s %s\n", s.Suffrage, s.ID, s.Address)
	}
	return withChecksum(nil, binary.BigEndian.AppendUint32(nil, crc32.Checksum(text, crcTable)))
}

// readSnapshotMeta returns the verified metadata of the snapshot in dir.
func readSnapshotMeta(dir string) (*raft.SnapshotMeta, error) {
	raw, err := os.ReadFile(filepath.Join(dir, snapshotMetaName))
	if err != nil {
		return nil, err
	}

	var file struct {
		raft.SnapshotMeta
		CRC []byte // raft ignores a snapshot if it cannot decode this either
	}
	if err := json.Unmarshal(raw, &file); err != nil {
		return nil, fmt.Errorf("%s: %w", snapshotMetaName, err)
	}
	return &file.SnapshotMeta, verifySnapshotMeta(dir, &file.SnapshotMeta)
}

// verifySnapshotMeta checks that meta is what was written for the snapshot in dir.
func verifySnapshotMeta(dir string, meta *raft.SnapshotMeta) error {
	id := filepath.Base(dir)
	term, index, _ := parseSnapshotName(id)
	matchesName := meta.ID == id && meta.Term == term && meta.Index == index
	if meta.Version != raft.SnapshotVersionMax || !matchesName {
		return fmt.Errorf("%s has a wrong version, ID, term or index", snapshotMetaName)
	}

	// Open the file, because Raft would report one that this user may not read as corrupt.
	file, err := os.Open(filepath.Join(dir, snapshotDataName))
	if err != nil {
		return err
	}
	defer file.Close()
	data, err := file.Stat()
	if err != nil {
		return err
	}
	if data.Size() != meta.Size {
		return fmt.Errorf("%s has %d bytes, but %s expects %d", data.Name(), data.Size(), snapshotMetaName, meta.Size)
	}

	sum, err := os.ReadFile(filepath.Join(dir, snapshotSumName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Older releases wrote no checksum, and damage to the checksum alone must not cost a good snapshot.
	hasSum := len(sum) > checksumLen && bytes.Equal(sum, withChecksum(nil, sum[:checksumLen]))
	switch {
	case hasSum && !bytes.Equal(sum, configurationSum(meta.Configuration, meta.ConfigurationIndex)):
		return fmt.Errorf("%s: %w", snapshotMetaName, errChecksum)
	case !hasSum && !consistentConfiguration(meta):
		return fmt.Errorf("%s has an inconsistent list of members", snapshotMetaName)
	}
	return nil
}

// consistentConfiguration checks a configuration by what the metadata says twice: an address begins with the
// server's ID, and the deprecated field Peers lists the voters' addresses.
func consistentConfiguration(meta *raft.SnapshotMeta) bool {
	for _, s := range meta.Configuration.Servers {
		suffrage := raft.Nonvoter
		if bytes.Contains(meta.Peers, []byte(s.Address)) {
			suffrage = raft.Voter
		}
		if s.Suffrage != suffrage || !strings.HasPrefix(string(s.Address), string(s.ID)+"@") {
			return false
		}
	}

	hasMembers := len(meta.Configuration.Servers) > 0
	indexIsCovered := meta.ConfigurationIndex > 0 && meta.ConfigurationIndex <= meta.Index
	return hasMembers && indexIsCovered
}

// checkSnapshots hides the snapshots with corrupt metadata from raft. That is safe only if the log, which holds
// first..last, continues from an intact snapshot and the two reach at least as far as the corrupt one.
//
// An unreadable snapshot older than all retained ones is no longer needed, and is removed. Usually the process ended
// while it was being deleted.
func checkSnapshots(dataDir string, first, last uint64, log *slog.Logger) error {
	paths, err := snapshotPaths(dataDir)
	if err != nil {
		return err
	}

	var intact int          // the number of intact snapshots so far, from the newest back
	var newestIntact uint64 // the highest index among them
	var corruptMetas []string
	var firstProblem error
	for _, path := range slices.Backward(paths) {
		_, err := readSnapshotMeta(path)
		index := indexInSnapshotName(filepath.Base(path))
		switch {
		case err == nil:
			intact++
			newestIntact = max(newestIntact, index)
		case intact >= RetainedSnapshots:
			log.Info("removing an unreadable snapshot that newer ones have replaced", "path", path)
			if err := os.RemoveAll(path); err != nil {
				return err
			}
		case index > max(newestIntact, last): // it has entries that are nowhere else
			return openError(path, err)
		case isIOError(err): // the snapshot itself may be intact
			return openError(path, err)
		default:
			log.Warn("skipping a corrupt snapshot", "path", path, "err", err)
			corruptMetas = append(corruptMetas, filepath.Join(path, snapshotMetaName))
			firstProblem = cmp.Or(firstProblem, openError(path, err))
		}
	}

	logContinuesSnapshot := first <= newestIntact+1
	if !logContinuesSnapshot {
		return firstProblem
	}

	// Raft chooses the snapshots to delete by their metadata, so it could keep a corrupt one instead of a good one.
	for _, meta := range corruptMetas {
		if err := os.Rename(meta, meta+".corrupt"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

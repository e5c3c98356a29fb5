// Package backup reads and writes the file that "holdfast snapshot save" produces. It is a tar archive
// of a manifest (manifest.json), the lock table at one log index (table.snapshot, in the snapshot
// format of package fsm), and their checksums (SHA256SUMS), so it can be inspected and verified with
// tar and sha256sum.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
package backup

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"strings"
	"time"
	"unicode"

	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// MaxBytes is the maximum size of a backup that can be saved or restored: about ten million locks.
const MaxBytes = 1 << 30

// RestoreLimit returns the most bytes that a table may have with the locks of a backup, after a restore or a rebuild.
// It exceeds the memory budget, because the backup of a full table must fit.
func RestoreLimit(budget int) int { return budget + budget/10 }

// The archive's members, in this order.
const (
	manifestName = "manifest.json"
	tableName    = "table.snapshot"
	sumsName     = "SHA256SUMS"
)

const (
	format         = 1
	maxManifestLen = 64 << 10
	maxSumsLen     = 4 << 10
	maxTableLen    = 8 << 30 // limits the size that a corrupt header can claim
)

var (
	// ErrDamaged means that the input is not a backup, or is truncated or modified. The error that
	// wraps it says what was wrong.
	ErrDamaged = errors.New("invalid holdfast backup")
	// ErrVersion means that the backup was written by a newer version of holdfast.
	ErrVersion = errors.New("the backup was written by a newer holdfast")
)

// Manifest describes a backup.
type Manifest struct {
	Format    int       `json:"format"`
	Version   string    `json:"version"` // version of holdfast that wrote it
	Cluster   string    `json:"cluster"` // the value of --cluster-name
	ClusterID string    `json:"cluster_id"`
	Node      string    `json:"node"` // the node on which it was taken
	Taken     time.Time `json:"taken"`
	Index     uint64    `json:"index"`             // index of the last log entry included
	Locks     int       `json:"locks"`             // each holder of a key counts
	LastToken uint64    `json:"last_token,string"` // no token in the backup is higher

	// LongestLeaseMS is the longest lease or delayed release that the cluster had granted, and 255 s at
	// least. Read sets it for an older backup that lacks it.
	LongestLeaseMS int64 `json:"longest_lease_ms"`

	// PauseLeftMS is what was left of the cluster's pause. The table is saved without it.
	PauseLeftMS int64 `json:"pause_left_ms,omitempty"`

	// Origin lists the cluster's ancestors, for the cluster that the backup is restored into. It is zero in a backup from
	// release 0.8 or earlier.
	Origin origin.Origin `json:"origin,omitzero"`
}

// LongestLease returns LongestLeaseMS as a duration.
func (m Manifest) LongestLease() time.Duration {
	return time.Duration(m.LongestLeaseMS) * time.Millisecond
}

// PauseLeft returns PauseLeftMS as a duration.
func (m Manifest) PauseLeft() time.Duration { return time.Duration(m.PauseLeftMS) * time.Millisecond }

// Write writes a backup of view to w. The caller sets Version, Cluster, Node, Taken and Origin in m; Write
// fills in the other fields.
func Write(w io.Writer, m Manifest, view *fsm.Frozen) error {
	id := view.ClusterID()
	m.Format = format
	m.ClusterID = hex.EncodeToString(id[:])
	m.Index = view.Index()
	m.Locks = view.Len()
	m.LastToken = view.LastToken()
	m.LongestLeaseMS = view.LongestLease().Milliseconds()
	m.PauseLeftMS = view.PauseLeft().Milliseconds()
	view = view.WithoutPause()
	m.Taken = m.Taken.UTC().Truncate(time.Second)
	manifest, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	manifest = append(manifest, '\n')
	// A tar header needs the size before the content, so encode the view twice. The size does not
	// depend on the order of the locks.
	var size countingWriter
	if err := view.Persist(&size); err != nil {
		return err
	}
	out := tar.NewWriter(w)
	writeHeader := func(name string, size int64) error {
		return out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: size, ModTime: m.Taken, Format: tar.FormatPAX})
	}
	if err := writeHeader(manifestName, int64(len(manifest))); err != nil {
		return err
	}
	if _, err := out.Write(manifest); err != nil {
		return err
	}
	if err := writeHeader(tableName, int64(size)); err != nil {
		return err
	}
	table := sha256.New()
	if err := view.Persist(io.MultiWriter(out, table)); err != nil {
		return err
	}
	manifestSum := sha256.Sum256(manifest)
	text := formatSums(manifestSum[:], table)
	if err := writeHeader(sumsName, int64(len(text))); err != nil {
		return err
	}
	if _, err := out.Write(text); err != nil {
		return err
	}
	return out.Close()
}

type countingWriter int64

func (c *countingWriter) Write(b []byte) (int, error) {
	*c += countingWriter(len(b))
	return len(b), nil
}

// formatSums returns the content of SHA256SUMS, in the format that sha256sum -c reads.
func formatSums(manifest []byte, table hash.Hash) []byte {
	return fmt.Appendf(nil, "%x  %s\n%x  %s\n", manifest, manifestName, table.Sum(nil), tableName)
}

// Read reads and verifies an entire backup. The returned table is standalone and not attached to any
// node.
func Read(r io.Reader) (m Manifest, table *fsm.Table, err error) { return ReadWithin(r, math.MaxInt) }

// ReadWithin is Read with the limit of [fsm.Table.RestoreWithin].
func ReadWithin(r io.Reader, maxBytes int) (m Manifest, table *fsm.Table, err error) {
	in := tar.NewReader(r)
	m, manifest, err := readManifest(in)
	if err != nil {
		return m, nil, err
	}
	if m.Format != format {
		return m, nil, fmt.Errorf("%w: format %d, supported format is %d", ErrVersion, m.Format, format)
	}
	if err := nextMember(in, tableName, maxTableLen); err != nil {
		return m, nil, err
	}
	sum := sha256.New()
	table = seeded.NewTable()
	switch err := table.RestoreWithin(io.TeeReader(in, sum), maxBytes); {
	case errors.Is(err, fsm.ErrSnapshotTooLarge):
		return m, nil, err
	case errors.Is(err, fsm.ErrVersion):
		return m, nil, fmt.Errorf("%w: %w", ErrVersion, err)
	case err != nil:
		return m, nil, memberError(tableName, err)
	}
	listed, err := readMember(in, sumsName, maxSumsLen)
	if err != nil {
		return m, nil, err
	}
	manifestSum := sha256.Sum256(manifest)
	if !bytes.Equal(listed, formatSums(manifestSum[:], sum)) {
		return m, nil, fmt.Errorf("%w: SHA-256 checksum mismatch; the file is corrupt", ErrDamaged)
	}
	m.LongestLeaseMS = cmp.Or(m.LongestLeaseMS, table.LongestLease().Milliseconds())
	if !m.describes(table) {
		return m, nil, fmt.Errorf("%w: the manifest does not match the lock table", ErrDamaged)
	}
	if _, err := in.Next(); !errors.Is(err, io.EOF) {
		return m, nil, fmt.Errorf("%w: unexpected data after %s", ErrDamaged, sumsName)
	}
	return m, table, nil
}

// ReadManifest reads only the manifest at the start of a backup. It verifies no checksum.
func ReadManifest(r io.Reader) (Manifest, error) {
	m, _, err := readManifest(tar.NewReader(r))
	return m, err
}

func readManifest(in *tar.Reader) (m Manifest, manifest []byte, err error) {
	manifest, err = readMember(in, manifestName, maxManifestLen)
	if err != nil {
		return m, nil, err
	}
	if err := json.Unmarshal(manifest, &m); err != nil {
		return m, nil, fmt.Errorf("%w: %s: %w", ErrDamaged, manifestName, err)
	}
	for _, name := range []string{m.Cluster, m.Node, m.Version} { // these are used in file names and printed
		if strings.ContainsFunc(name, func(r rune) bool { return r == '/' || !unicode.IsPrint(r) }) {
			return m, nil, fmt.Errorf("%w: %s: name %q contains a slash or a non-printable character", ErrDamaged, manifestName, name)
		}
	}
	return m, manifest, nil
}

func (m Manifest) describes(table *fsm.Table) bool {
	id := table.ClusterID()
	return m.Locks == table.Len() && m.LastToken == table.LastToken() && m.ClusterID == hex.EncodeToString(id[:]) &&
		m.LongestLease() == table.LongestLease() && m.PauseLeftMS >= 0 && m.PauseLeftMS <= fsm.MaxPause.Milliseconds()
}

// nextMember advances to the next archive member, which must be a regular file with this name and at
// most limit bytes.
func nextMember(in *tar.Reader, name string, limit int64) error {
	h, err := in.Next()
	switch {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%w: the file is truncated before %s", ErrDamaged, name)
	case err != nil:
		return fmt.Errorf("%w: the file is truncated, corrupt or not a tar archive: %w", ErrDamaged, err)
	case h.Name != name || h.Typeflag != tar.TypeReg || h.Size > limit:
		return fmt.Errorf("%w: unexpected archive member %.80q, want %s", ErrDamaged, h.Name, name)
	}
	return nil
}

func readMember(in *tar.Reader, name string, limit int64) ([]byte, error) {
	if err := nextMember(in, name, limit); err != nil {
		return nil, err
	}
	b, err := io.ReadAll(in)
	if err != nil {
		return nil, memberError(name, err)
	}
	return b, nil
}

// memberError wraps an error from reading an archive member, and distinguishes truncation from other
// causes.
func memberError(name string, err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %s is truncated: %w", ErrDamaged, name, err)
	}
	return fmt.Errorf("%w: %s: %w", ErrDamaged, name, err)
}

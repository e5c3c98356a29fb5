package storage

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

const (
	IdentityFile   = "node.json"
	identityFormat = 1
)

// identityDoc is node.json. It is written when the data directory is created,
// after the empty store, and again when the cluster's id becomes known and when
// the directory has become a member: one that was and is not any more was removed.
type identityDoc struct {
	Format      int    `json:"format"`
	NodeID      string `json:"node_id"`
	Incarnation string `json:"incarnation"`
	ClusterName string `json:"cluster_name"`
	ClusterID   string `json:"cluster_id,omitempty"`
	Member      bool   `json:"member,omitempty"`
	Created     string `json:"created"`
}

// Identity is the running form of node.json.
type Identity struct {
	dir         string
	Self        serverid.Name
	ClusterName string
	created     string

	mu      sync.Mutex
	cluster serverid.ClusterID // guarded by mu
	member  bool               // guarded by mu
}

// loadIdentity reads node.json and refuses a directory of another node or cluster.
// It returns fs.ErrNotExist (errors.Is) when there is none.
func loadIdentity(cfg *Options) (*Identity, error) {
	path := filepath.Join(cfg.Dir, IdentityFile)
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	doc, name, cid, err := decodeIdentity(raw)
	if err != nil {
		return nil, damaged(path, err)
	}
	if doc.NodeID != cfg.NodeID {
		return nil, fmt.Errorf("data directory %s belongs to node %s, not to %s: start it with that node id or name another directory", cfg.Dir, doc.NodeID, cfg.NodeID)
	}
	if doc.ClusterName != cfg.ClusterName {
		return nil, fmt.Errorf("data directory %s belongs to cluster %s, not to %s: start it with that cluster name or name another directory", cfg.Dir, doc.ClusterName, cfg.ClusterName)
	}
	return &Identity{dir: cfg.Dir, Self: name, ClusterName: doc.ClusterName, created: doc.Created, cluster: cid, member: doc.Member}, nil
}

func decodeIdentity(raw []byte) (doc identityDoc, name serverid.Name, cid serverid.ClusterID, err error) {
	err = json.Unmarshal(raw, &doc)
	switch {
	case doc.Format > identityFormat:
		return doc, name, cid, fmt.Errorf("format %d, this version knows %d: %w", doc.Format, identityFormat, errNewer)
	case err != nil:
		return doc, name, cid, err
	case doc.Format == 0 || doc.ClusterName == "" || doc.Created == "": // as in a file with an altered letter
		return doc, name, cid, errors.New("it lacks what every version writes")
	}
	name, err = serverid.ParseID(raft.ServerID(doc.NodeID + "." + doc.Incarnation))
	if err != nil {
		return doc, name, cid, err
	}
	if name.Incarnation == 0 {
		return doc, name, cid, errors.New("no incarnation")
	}
	if doc.ClusterID != "" {
		b, err := hex.DecodeString(doc.ClusterID)
		if err != nil || len(b) != len(cid) {
			return doc, name, cid, fmt.Errorf("cluster id %q is not 32 hex digits", doc.ClusterID)
		}
		copy(cid[:], b)
	}
	known := json.NewDecoder(bytes.NewReader(raw))
	known.DisallowUnknownFields() // they may say what must not be ignored
	if err := known.Decode(&doc); err != nil {
		return doc, name, cid, fmt.Errorf("%w: %w", err, errNewer)
	}
	return doc, name, cid, nil
}

// createIdentity draws a new incarnation and writes node.json.
func createIdentity(cfg *Options) (*Identity, error) {
	id := &Identity{
		dir:         cfg.Dir,
		Self:        serverid.Name{Node: cfg.NodeID, Incarnation: serverid.NewIncarnation()},
		ClusterName: cfg.ClusterName,
		created:     time.Now().UTC().Format(time.RFC3339),
	}
	return id, id.write(serverid.ClusterID{}, false)
}

func (id *Identity) write(cid serverid.ClusterID, member bool) error {
	doc := identityDoc{
		Format: identityFormat, NodeID: id.Self.Node, Incarnation: fmt.Sprintf("%016x", id.Self.Incarnation),
		ClusterName: id.ClusterName, Created: id.created, Member: member,
	}
	if cid.Known() {
		doc.ClusterID = cid.String()
	}
	raw, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		return err
	}
	return writeFileAtomic(filepath.Join(id.dir, IdentityFile), append(raw, '\n'))
}

// ClusterID returns the cluster's id, zero while it is not known.
func (id *Identity) ClusterID() serverid.ClusterID {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.cluster
}

// WasMember tells whether the data directory has been a member of its cluster.
func (id *Identity) WasMember() bool {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.member
}

// Adopt records the cluster's ID, and that the directory is a member, in node.json. An error is a storage
// fault; that includes a directory that belongs to another cluster.
func (s *Store) Adopt(cid serverid.ClusterID, member bool) error {
	return s.guard.do("write "+IdentityFile, s.guard.timeout, func() error { return s.Identity.adopt(cid, member) })
}

// adopt stores the cluster's id, and that the directory is a member, the first time
// they are seen. It fails if the directory already belongs to another cluster.
func (id *Identity) adopt(cid serverid.ClusterID, member bool) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	member = member || id.member
	switch {
	case id.cluster == cid && id.member == member:
		return nil
	case id.cluster.Known() && id.cluster != cid:
		return fmt.Errorf("data directory %s belongs to cluster id %s but its log is of cluster id %s: it was mixed with another cluster's; remove it and let the node rejoin", id.dir, id.cluster, cid)
	}
	if err := id.write(cid, member); err != nil {
		return fmt.Errorf("write the cluster id: %w", err)
	}
	id.cluster, id.member = cid, member
	return nil
}

// writeFileAtomic replaces path so that a power cut leaves the old or the new
// content: write aside, sync, rename, sync the directory.
func writeFileAtomic(path string, data []byte) error {
	tmp := path + TmpSuffix
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = os.Rename(tmp, path)
	}
	if err != nil {
		_ = os.Remove(tmp)
		return err
	}
	return syncDir(filepath.Dir(path))
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}

// makeDataDir creates the directory, durably, if it is missing.
func makeDataDir(dir string) error {
	if st, err := os.Stat(dir); err == nil {
		if !st.IsDir() {
			return fmt.Errorf("data directory %s is not a directory", dir)
		}
		return nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create the data directory: %w", err)
	}
	if err := syncDir(filepath.Dir(dir)); err != nil {
		return fmt.Errorf("create the data directory %s: %w", dir, err)
	}
	return nil
}

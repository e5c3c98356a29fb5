package storage

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// identityFormat is the newest format of node.json that this version reads.
const identityFormat = 1

// identityDoc is the content of node.json. The file is written when the data directory is created, after
// the empty store, and again when the cluster ID becomes known and when the server becomes a member. A
// server that has Member set but is not in the configuration was removed.
type identityDoc struct {
	Format      int    `json:"format"`
	NodeID      string `json:"node_id"`
	Incarnation string `json:"incarnation"`
	ClusterName string `json:"cluster_name"`
	ClusterID   string `json:"cluster_id,omitempty"`
	Member      bool   `json:"member,omitempty"`
	Created     string `json:"created"`
}

// Identity is the server and cluster that a data directory belongs to, as recorded in node.json. It is safe
// for concurrent use.
type Identity struct {
	dir         string
	Self        serverid.Name
	ClusterName string
	created     string

	mu      sync.Mutex
	cluster serverid.ClusterID // guarded by mu
	member  bool               // guarded by mu
}

// loadIdentity reads node.json and rejects a directory of another node or cluster. If the file is missing,
// the error matches fs.ErrNotExist.
func loadIdentity(o *Options) (*Identity, error) {
	path := filepath.Join(o.Dir, IdentityFile)
	raw, err := readSmallFile(path)
	if errors.Is(err, errFileTooLarge) {
		return nil, openError(path, errFileTooLarge)
	}
	if err != nil {
		return nil, err
	}
	doc, name, cid, err := decodeIdentity(raw)
	if err != nil {
		return nil, openError(path, err)
	}

	if doc.NodeID != o.NodeID {
		return nil, fmt.Errorf("data directory %s belongs to node %s, not to %s: "+
			"start it with that node ID or name another directory", o.Dir, doc.NodeID, o.NodeID)
	}
	if doc.ClusterName != o.ClusterName {
		return nil, fmt.Errorf("data directory %s belongs to cluster %s, not to %s: "+
			"start it with that cluster name or name another directory", o.Dir, doc.ClusterName, o.ClusterName)
	}

	return &Identity{
		dir: o.Dir, Self: name, ClusterName: doc.ClusterName, created: doc.Created,
		cluster: cid, member: doc.Member,
	}, nil
}

// decodeIdentity parses and validates node.json. The error matches errNewer if a newer version wrote the file.
func decodeIdentity(raw []byte) (doc identityDoc, name serverid.Name, cid serverid.ClusterID, err error) {
	// The format is checked before the error, so that a newer file that does not decode is not called corrupt.
	err = json.Unmarshal(raw, &doc)
	switch {
	case doc.Format > identityFormat:
		return doc, name, cid, fmt.Errorf("format %d, but this version supports %d: %w", doc.Format, identityFormat, errNewer)
	case err != nil:
		return doc, name, cid, err
	case doc.Format == 0 || doc.ClusterName == "" || doc.Created == "": // as after a corrupt byte in a key
		return doc, name, cid, errors.New("a required field is missing")
	}

	name, err = serverid.ParseID(raft.ServerID(doc.NodeID + "." + doc.Incarnation))
	if err != nil {
		return doc, name, cid, err
	}
	if name.Incarnation == 0 {
		return doc, name, cid, errors.New("the incarnation is zero")
	}

	if doc.ClusterID != "" {
		b, err := hex.DecodeString(doc.ClusterID)
		if err != nil || len(b) != len(cid) {
			return doc, name, cid, fmt.Errorf("cluster ID %q is not 32 hex digits", doc.ClusterID)
		}
		copy(cid[:], b)
	}

	// Decode once more, to reject unknown fields: a newer field may be unsafe to ignore. This comes last, because a
	// corrupt key is an unknown field too.
	strict := json.NewDecoder(bytes.NewReader(raw))
	strict.DisallowUnknownFields()
	if err := strict.Decode(&doc); err != nil {
		return doc, name, cid, fmt.Errorf("%w: %w", err, errNewer)
	}
	return doc, name, cid, nil
}

// createIdentity draws a new incarnation and writes node.json.
func createIdentity(o *Options) (*Identity, error) {
	id := &Identity{
		dir:         o.Dir,
		Self:        serverid.Name{Node: o.NodeID, Incarnation: serverid.NewIncarnation()},
		ClusterName: o.ClusterName,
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

// ClusterID returns the cluster's ID, or zero while it is not known.
func (id *Identity) ClusterID() serverid.ClusterID {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.cluster
}

// WasMember reports whether this server has ever been a member of its cluster.
func (id *Identity) WasMember() bool {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.member
}

// Adopt records the cluster's ID, and that the directory is a member, in node.json. An error is a storage
// fault; that includes a directory that belongs to another cluster.
func (s *Store) Adopt(cid serverid.ClusterID, member bool) error {
	return s.guard.run("write "+IdentityFile, s.guard.timeout, func() error { return s.Identity.adopt(cid, member) })
}

// adopt writes node.json if the cluster ID or the membership is new.
func (id *Identity) adopt(cid serverid.ClusterID, member bool) error {
	id.mu.Lock()
	defer id.mu.Unlock()

	member = member || id.member // it records that the server has ever been one
	switch {
	case id.cluster == cid && id.member == member:
		return nil
	case id.cluster.Known() && id.cluster != cid:
		return fmt.Errorf("data directory %s belongs to cluster ID %s but its log belongs to cluster ID %s: "+
			"it was mixed with another cluster's files", id.dir, id.cluster, cid)
	}

	if err := id.write(cid, member); err != nil {
		return fmt.Errorf("write the cluster ID: %w", err)
	}
	id.cluster = cid
	id.member = member
	return nil
}

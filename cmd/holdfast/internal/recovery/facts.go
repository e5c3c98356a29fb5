package recovery

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// Request is what the operator has stated.
type Request struct {
	Lost, Reverted []string
	Backups        []Backup  // to compare with the source
	FromBackup     *Backup   // the source, in place of a survivor
	Empty          bool      // there is no backup, and FromBackup is a stand-in without locks
	LostDir        string    // the data directory of an earlier rebuild from FromBackup, whose data is gone for good
	Until          time.Time // the end of the pause; zero = compute it
	NoPause        bool
	Confirmed      bool   // ask no questions
	Script         string // the path of cluster.sh as a word for a shell
}

// ChoosesPause reports whether the operator has overridden the computed pause.
func (r Request) ChoosesPause() bool { return r.NoPause || !r.Until.IsZero() }

// Backup is a verified backup file.
type Backup struct {
	File string
	backup.Manifest
	TableBytes int    // the memory that its locks need
	Archive    []byte // the uncompressed file; only for Request.FromBackup
}

// Node is what is known of one node.
type Node struct {
	ID           string
	DataDir      string        // according to cluster.yaml or the StatefulSet
	MemoryBudget int           // likewise; 0 = that of Host
	MaxLease     time.Duration // likewise; see maxLease
	RevertedDir  string        // stands for Data.Reverted at a site that keeps the mark outside the directory

	Host      *Host // nil unless the host has reported
	HostError string
	Absent    bool // the host or the volume is out of reach
	NoDisk    bool // the site proves that the node has no disk, as for a pod without a bound claim
	Copy      Comparison

	Status      *adminapi.Status // nil unless the admin port has reported
	StatusError string
	Refuses     bool // the admin port answers, but with a refusal
}

// Comparison says what a push from this copy of the setup directory would do to a host's credentials and rules.
type Comparison struct {
	UndoesRevocation bool
	StepsBack        []string // other signs of an older copy, each as the rest of a sentence that begins with "this directory"
	OtherSecrets     []string // in the same form; either side may be the older one
	OtherRules       bool     // the access rules differ in any way
}

// Host is a host's report. It passes between releases as JSON, so keep every field that the last release reads.
type Host struct {
	Clock   time.Time `json:"clock"`
	Running bool      `json:"running"`

	// The installed settings. DataDir is empty on a new host.
	DataDir  string        `json:"data_dir"`
	JoinOnly bool          `json:"join_only"`
	MaxLease time.Duration `json:"max_lease"`

	MemoryBudget int `json:"memory_budget"` // as installed, or else the default for its memory

	StartProblem string `json:"start_problem"` // why its node would refuse its settings, as for a port without authentication

	Data map[Lineage]Data `json:"data"` // the base directory, and every data directory inside it
}

// Data describes a data directory.
type Data struct {
	Incarnation string `json:"incarnation"`
	ClusterID   string `json:"cluster_id"` // empty until its cluster has had a leader
	Diverged    bool   `json:"diverged"`
	Superseded  bool   `json:"superseded"`
	Reverted    bool   `json:"reverted"` // an earlier run has marked it

	Problem      string            `json:"problem"` // why the following are unknown
	Voters       map[string]string `json:"voters"`  // incarnations by node ID
	Term         uint64            `json:"term"`
	Index        uint64            `json:"index"`
	LastWrite    time.Time         `json:"last_write"`
	Locks        int               `json:"locks"`
	LongestLease time.Duration     `json:"longest_lease"`
	PauseLeft    time.Duration     `json:"pause_left"` // of a stored pause
}

func (d Data) hasServed() bool { return d.ClusterID != "" }
func (d Data) isUsable() bool  { return d.hasServed() && d.Problem == "" }

// IsUnstarted reports whether the directory is as a recovery has left it.
func (d Data) IsUnstarted() bool { return !d.hasServed() && d.Problem == "" && len(d.Voters) == 1 }

// compare orders logs as a Raft election does.
func (d Data) compare(other Data) int {
	return cmp.Or(cmp.Compare(d.Term, other.Term), cmp.Compare(d.Index, other.Index))
}

// data describes one of the node's directories. A running node locks its own, so its status stands in for that.
func (n Node) data(l Lineage) Data {
	if n.Host == nil {
		return Data{}
	}
	d := n.Host.Data[l]
	if !n.runsFrom(l) {
		return d
	}

	d.Problem = ""
	d.ClusterID = cmp.Or(d.ClusterID, n.Status.ClusterID)
	d.Term = n.Status.Term
	d.Index = n.Status.LastIndex
	d.Voters = map[string]string{}
	for _, m := range n.Status.Members {
		if m.Voter {
			d.Voters[m.Node] = m.Incarnation
		}
	}
	return d
}

func (n Node) runsFrom(l Lineage) bool {
	return n.Host != nil && n.Status != nil && n.Status.Incarnation == n.Host.Data[l].Incarnation
}

// isUnexamined reports whether the node may have a disk of which nothing is known.
func (n Node) isUnexamined() bool { return n.Absent && !n.NoDisk }

// IsEmpty reports whether the node is known to have no data of any cluster.
func (n Node) IsEmpty() bool {
	_, hasData := n.find(func(l Lineage) bool { return n.data(l).hasServed() })
	return n.NoDisk || (n.Host != nil && !hasData)
}

func (n Node) isRunning() bool {
	return n.Status != nil || n.Refuses || (n.Host != nil && n.Host.Running)
}

// servesBackups is false for a node whose lock table is incomplete.
func (n Node) servesBackups() bool {
	return n.Status != nil && n.Status.ClusterID != "" && !n.Status.Replaying
}

// HasLeader is false until the cluster has an ID, before which it grants nothing.
func (n Node) HasLeader() bool {
	return n.Status != nil && n.Status.Leader.Node != "" && n.Status.ClusterID != ""
}

// maxLease returns the longest lease that the node may have granted. A lost or a new host reports no --max-lease of its own.
func (n Node) maxLease() time.Duration {
	if n.Host == nil {
		return n.MaxLease
	}
	return max(n.MaxLease, n.Host.MaxLease)
}

// oldGrantsEnd returns until when a job can hold a grant that the node's directories show for any cluster but the current one.
func (n Node) oldGrantsEnd(currentID string) (end time.Time) {
	for _, d := range n.Host.Data {
		lease := d.LongestLease
		if d.Diverged || d.Reverted { // its record may lack the longest lease
			lease = max(lease, n.maxLease())
		}
		if d.ClusterID != currentID && d.isUsable() {
			end = later(end, d.LastWrite.Add(lease))
		}
	}
	return end
}

// dir returns the path of a lineage on the node's host.
func (n Node) dir(l Lineage) string {
	base, _ := SplitDir(n.DataDir)
	return l.In(base)
}

// installed returns the lineage that the node would start with.
func (n Node) installed() Lineage {
	if n.Host == nil {
		return ""
	}
	_, l := SplitDir(n.Host.DataDir)
	return l
}

// inUse returns the lineage that the node runs from, or else the installed one.
func (n Node) inUse() Lineage {
	if l, found := n.find(n.runsFrom); found {
		return l
	}
	return n.installed()
}

// find returns one of the node's directories that matches.
func (n Node) find(match func(Lineage) bool) (Lineage, bool) {
	if n.Host == nil {
		return "", false
	}
	for l := range n.Host.Data {
		if match(l) {
			return l, true
		}
	}
	return "", false
}

// Nodes is in the order of cluster.yaml, or of the pods' ordinals.
type Nodes []Node

func (list Nodes) where(keep func(Node) bool) Nodes {
	return slices.DeleteFunc(slices.Clone(list), func(n Node) bool { return !keep(n) })
}

func (list Nodes) reached() Nodes {
	return list.where(func(n Node) bool { return n.Host != nil })
}
func (list Nodes) absent() Nodes { return list.where(func(n Node) bool { return n.Absent }) }

// get returns the zero Node for an unknown ID.
func (list Nodes) get(id string) Node {
	for _, n := range list {
		if n.ID == id {
			return n
		}
	}
	return Node{}
}

func (list Nodes) has(id string) bool { return list.get(id).ID != "" }

func (list Nodes) ids() (ids []string) {
	for _, n := range list {
		ids = append(ids, n.ID)
	}
	return ids
}

func (list Nodes) String() string { return strings.Join(list.ids(), " ") }

package admin

import (
	"net/http"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

func (h *handler) status(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, h.newStatus())
}

func (h *handler) newStatus() adminapi.Status {
	node := h.cfg.Node.Status()
	clients := h.cfg.Clients.Stats()
	readyErr := h.cfg.Node.Ready()
	s := adminapi.Status{
		Node: node.NodeID, Incarnation: node.Incarnation, Version: h.cfg.Version,
		Cluster: node.ClusterName, ClusterID: node.ClusterID, HTTPAddr: node.HTTPAddr,
		Role: string(node.Role), Ready: readyErr == nil, Waiting: node.Waiting,
		Leader: adminapi.Leader{Node: node.LeaderID, ClientAddr: node.LeaderClientAddr, AdminAddr: node.LeaderAdminAddr, HTTPAddr: node.LeaderHTTPAddr},
		Term:   node.Term, Epoch: node.Epoch,
		AppliedIndex: node.AppliedIndex, CommitIndex: node.CommitIndex, LastIndex: node.LastIndex,
		ClusterClockMS: node.Clock.Milliseconds(),
		Members:        make([]adminapi.Member, 0, len(node.Members)),
		Grants:         h.cfg.Locks.Len(), Waiters: clients.Waiters, Sessions: clients.Sessions, Watchers: clients.Watchers,
	}

	s.LongestLeaseMS = ceilMS(h.cfg.Locks.LongestLease())
	if s.ClusterID != "" {
		s.Protocol2 = adminapi.Protocol2Available
		if h.cfg.Locks.Extended() {
			s.Protocol2 = adminapi.Protocol2InUse
		}
	}
	if node.Replaying {
		s.Replaying = true
		s.LongestLeaseMS = ceilMS(node.LongestLease)
	}

	s.CertificatesDue = h.certificatesDue()
	s.RejectedFiles = h.cfg.Monitor.Rejections()
	s.Problems = node.Problems
	if groups := h.cfg.Monitor.Replicas().Groups; groups != "" {
		s.Problems = append(s.Problems, replicasProblem(groups))
	}
	s.PauseLeftMS = ceilMS(clients.PauseLeft)
	hasLeftCluster := node.Role == cluster.RoleSuperseded || node.Role == cluster.RoleRemoved
	if clients.PauseLeft > 0 && !hasLeftCluster { // the pause in such a node's data binds no leader
		s.Problems = append(s.Problems, adminapi.PauseProblem(s.PauseLeft()))
	}
	if limit := clients.SessionLimitWarning; limit != "" {
		s.Problems = append(s.Problems, problem.Problem{Kind: problem.SessionLimit, Text: "node " + node.NodeID + " " + limit})
	}
	s.Advisories = h.cfg.Monitor.Advisories()

	if readyErr != nil {
		s.NotReady = readyErr.Error()
	}
	if node.LastContact >= 0 {
		ms := int64(node.LastContact / time.Millisecond)
		s.LastContactMS = &ms
	}
	for _, m := range node.Members {
		s.Members = append(s.Members, adminapi.Member{Node: m.NodeID, Incarnation: m.Incarnation, PeerAddr: m.PeerAddr, Voter: m.Voter})
	}
	return s
}

package node

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// jobsRequest asks a member for its jobsReport. It has the form of a relayed read.
const jobsRequest = `{"read":"/peer/jobs"}`

// jobsReport is the answer to jobsRequest.
type jobsReport struct {
	Records []byte `json:"records"` // encoded jobindex.Records; empty if the member keeps no history
}

const (
	jobSyncPoll     = 250 * time.Millisecond // for a new gap or a new member; it sends nothing
	jobSyncMaxPause = 10 * time.Second       // between attempts on a member that is down
	jobSyncTimeout  = 10 * time.Second
)

// jobSync fills the gap that a snapshot has left in this member's index of jobs, from the index of each other member.
// A job's last success thus outlives the nodes that saw it, even if all are replaced in turn.
type jobSync struct {
	member *cluster.Node
	peers  map[string]jobSyncState // by incarnation
}

// jobSyncState is what a jobSync has got from one member.
type jobSyncState struct {
	mergedGap uint64        // the gap that this member's records have been merged into
	pause     time.Duration // after the latest failure
	retryAt   time.Time
}

// syncJobs runs a jobSync until ctx ends.
func syncJobs(ctx context.Context, member *cluster.Node) {
	if member.History() == nil {
		return
	}

	s := jobSync{member, make(map[string]jobSyncState)}
	for sleep.For(ctx, jobSyncPoll) {
		if member.History().JobsGap() > 0 {
			s.askMembers(ctx)
		}
	}
}

// askMembers merges the records of each member that has not been heard since the gap opened.
func (s *jobSync) askMembers(ctx context.Context) {
	status := s.member.Status()
	for _, m := range status.Members {
		peer := s.peers[m.Incarnation]
		gap := s.member.History().JobsGap()
		if m.NodeID == status.NodeID || gap <= peer.mergedGap || time.Now().Before(peer.retryAt) {
			continue
		}

		if s.merge(ctx, m.NodeID) {
			peer = jobSyncState{mergedGap: gap}
		} else {
			peer.pause = min(2*peer.pause+jobSyncPoll, jobSyncMaxPause)
			peer.retryAt = time.Now().Add(peer.pause)
		}
		s.peers[m.Incarnation] = peer
	}
}

// merge reports whether it could fetch and merge a member's records.
func (s *jobSync) merge(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, jobSyncTimeout)
	defer cancel()

	var report jobsReport
	answer, err := s.member.RelayTo(ctx, node, json.RawMessage(jobsRequest))
	if err != nil || json.Unmarshal(answer, &report) != nil {
		return false
	}
	records, err := jobindex.DecodeRecords(report.Records)
	return err == nil && s.member.History().MergeJobs(records)
}

// MissedMarker implements frontend.Log.
func (m *monitoredMember) MissedMarker(key string, callAge, period time.Duration) jobindex.Missed {
	recorder := m.History()
	if recorder == nil {
		return jobindex.MaybeMissed
	}
	return recorder.MissedMarker(key, callAge, period)
}

func localJobs(member *cluster.Node) (report jobsReport) {
	if recorder := member.History(); recorder != nil {
		report.Records = recorder.JobRecords().Encode()
	}
	return report
}

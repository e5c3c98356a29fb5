package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// advisor measures this node and remembers the other members' reports, so that any node can warn about all of them.
type advisor struct {
	member   *cluster.Node
	sessions func() int

	mu       sync.Mutex
	disk     advisory.Disk
	byMember map[string]*advisory.Report // nil for a member that is unreachable
}

// watchDisk runs until ctx ends. It measures in the background, so that a file system that hangs blocks no request.
func (a *advisor) watchDisk(ctx context.Context, cfg *Config) {
	measure := cfg.MeasureDisk
	if measure == nil {
		measure = advisory.MeasureDisk
	}

	for ctx.Err() == nil {
		disk := measure(cfg.Cluster.DataDir)
		a.mu.Lock()
		a.disk = disk
		a.mu.Unlock()
		sleep.For(ctx, drift.Interval)
	}
}

// Disk implements admin.Monitor.
func (a *advisor) Disk() advisory.Disk {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.disk
}

func (a *advisor) local() *advisory.Report {
	status := a.member.Status()
	return &advisory.Report{Node: status.NodeID, Disk: a.Disk(), Follows: status.Role == cluster.RoleFollower, Sessions: a.sessions()}
}

// learn records another member's result of local.
func (a *advisor) learn(member string, report *advisory.Report) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byMember[member] = report
}

// Advisories implements admin.Monitor.
func (a *advisor) Advisories() []advisory.Advisory {
	reports := []advisory.Report{*a.local()}
	members := a.member.Status().Members
	evictions := a.evictions(reports[0].Node)

	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range members {
		if report := a.byMember[m.NodeID]; report != nil {
			reports = append(reports, *report)
		}
	}
	return append(advisory.Find(reports), evictions...)
}

// evictions looks only at this node's index of jobs, because all members derive theirs from the same log. The text names no
// key, because the status needs no permission.
func (a *advisor) evictions(node string) []advisory.Advisory {
	recorder := a.member.History()
	if recorder == nil {
		return nil
	}
	at := recorder.Stats().Evictions.At
	if at == nil {
		return nil
	}

	text := fmt.Sprintf(`the index of jobs on %s was full at %s, so "holdfast jobs" may lack jobs: forget retired ones, or use fewer keys`,
		node, at.Format(time.RFC3339))
	return []advisory.Advisory{{Kind: advisory.JobsEvicted, Node: node, Text: text}}
}

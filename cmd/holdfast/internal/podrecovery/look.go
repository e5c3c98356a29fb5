package podrecovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const (
	statusTimeout  = 10 * time.Second
	examineTimeout = 10 * time.Minute
	// settleTimeout exceeds the time that Kubernetes takes to notice a failed machine.
	settleTimeout = 90 * time.Second
)

// Look waits while a node is neither examined nor absent, as when it is just starting or its machine has just failed.
func (s *site) Look() ([]recovery.Node, error) {
	var errLook error
	err := s.await(settleTimeout, func() (string, error) {
		errLook = s.lookOnce()
		anyRuns := slices.ContainsFunc(s.ids, func(id string) bool { return s.runs(s.pods[id]) })
		if s.set.isStopped() && anyRuns {
			return "the nodes to stop", errLook
		}
		if i := slices.IndexFunc(s.nodes, isUnknown); i >= 0 {
			return s.nodes[i].ID + ": " + s.nodes[i].HostError, errLook
		}
		return "", errLook
	})
	if errors.Is(err, errTimeout) {
		return s.nodes, errLook // Check refuses an unknown node, after the others' backups are saved
	}
	return s.nodes, err
}

func (s *site) hasLeader() bool { return slices.ContainsFunc(s.nodes, recovery.Node.HasLeader) }

func isUnknown(n recovery.Node) bool { return n.Host == nil && !n.Absent }

// lookOnce creates no pod in a cluster that has a leader.
func (s *site) lookOnce() error {
	if err := s.askNodes(); err != nil {
		return err
	}
	if s.hasLeader() {
		s.inferHosts()
		return nil
	}

	if s.request.FromBackup != nil {
		return s.examineForRebuild()
	}
	return s.examineAll()
}

func (s *site) examineAll() error {
	if err := s.mountVolumes(); err != nil {
		return err
	}
	if err := s.askNodes(); err != nil { // pods may have started or stopped during the wait
		return err
	}

	inParallel(s.ids, func(i int, _ string) { s.examine(&s.nodes[i]) })

	for _, n := range s.nodes {
		if n.Host != nil {
			s.machineOf[n.ID] = s.worker(n.ID).Spec.NodeName
		}
	}
	return nil
}

// askNodes sets s.nodes to the StatefulSet's settings and the running nodes' statuses.
func (s *site) askNodes() error {
	reverted, err := s.set.revertedDirs()
	if err != nil {
		return err
	}

	config := s.set.settings()
	s.nodes = make(recovery.Nodes, len(s.ids))
	inParallel(s.ids, func(i int, id string) {
		n := &s.nodes[i]
		*n = recovery.Node{ID: id, DataDir: config.dataDir, MemoryBudget: config.memoryBudget, RevertedDir: reverted[id]}
		n.NoDisk = s.claimOf(id).volume() == ""
		if s.runs(s.pods[id]) {
			n.Status, n.StatusError = s.status(id)
		}
	})
	return s.ctx.Err()
}

// status asks inside the pod, whose environment has the admin port's address and credentials.
func (s *site) status(id string) (_ *adminapi.Status, whyNot string) {
	ctx, cancel := context.WithTimeout(s.ctx, statusTimeout)
	defer cancel()

	out, errExec := s.k.exec(ctx, id, nil, "status", "-o", "json") // it also fails if there is no leader
	var statuses []adminclient.NodeStatus
	if err := json.Unmarshal(out, &statuses); err != nil {
		return nil, cmp.Or(errExec, err).Error()
	}
	for _, st := range statuses {
		if st.Responded() && st.Node == id {
			return st.Status, ""
		}
		whyNot = cmp.Or(whyNot, st.Error)
	}
	return nil, cmp.Or(whyNot, "the node's ID is not the pod's name")
}

// installed returns the settings that a node runs with, or else those that its next pod gets.
func (s *site) installed(n recovery.Node) recovery.Host {
	config := s.set.settings()
	if n.Status != nil {
		config = s.pods[n.ID].settings()
	}
	return recovery.Host{
		Running: n.Status != nil,
		DataDir: config.dataDir, JoinOnly: config.joinOnly, MaxLease: config.maxLease,
	}
}

// inferHosts completes s.nodes from their statuses alone.
func (s *site) inferHosts() {
	for i := range s.nodes {
		n := &s.nodes[i]
		p := s.pods[n.ID]
		if n.Status == nil {
			n.Absent = true
			n.HostError = cmp.Or(n.StatusError, s.describe(p))
			continue
		}

		host := s.installed(*n)
		host.Clock = time.Now()
		host.Data = map[recovery.Lineage]recovery.Data{p.settings().lineage(): {Incarnation: n.Status.Incarnation}}
		n.Host = &host
		s.machineOf[n.ID] = p.Spec.NodeName
	}
}

// examine completes a node with its worker's report.
func (s *site) examine(n *recovery.Node) {
	w := s.worker(n.ID)
	obstacle := s.obstacle(n.ID)
	if obstacle == "" && !s.runs(w) {
		obstacle = "no pod can mount its volume: " + s.describe(w)
	}
	switch {
	case n.StatusError != "":
		n.HostError = "it is running, but its status is unknown: " + n.StatusError
		return
	case obstacle != "":
		n.Absent = true
		n.HostError = obstacle
		return
	}

	host := s.installed(*n)
	report, err := s.report(w.Name, n.ID, host.DataDir)
	switch {
	case err != nil:
		n.HostError = err.Error()
	case n.Status == nil && isInUse(report):
		n.HostError = "a process is using its data"
	default:
		host.Clock = report.Clock
		host.Data = report.Data
		host.StartProblem = report.StartProblem
		if !s.set.container().hidesMemoryBudget() {
			host.MemoryBudget = report.MemoryBudget // the default for the machine
		}
		n.Host = &host
	}
}

// report describes the data directories that a worker sees. A worker has none of the nodes' settings, so they are checked here.
func (s *site) report(worker, id, dataDir string) (report recovery.Host, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, examineTimeout)
	defer cancel()

	out, err := s.k.exec(ctx, worker, nil, "examine-host", s.name, id, dataDir)
	if err == nil {
		err = json.Unmarshal(out, &report)
	}
	report.StartProblem = s.set.container().startProblem(ctx)
	return report, err
}

// isInUse recognizes a locked directory, which must not pass for a corrupt one. Released images report only this text.
func isInUse(report recovery.Host) bool {
	for _, d := range report.Data {
		if strings.Contains(d.Problem, "is in use by another process") {
			return true
		}
	}
	return false
}

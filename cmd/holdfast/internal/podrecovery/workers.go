package podrecovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

const (
	workerRole = "worker"

	// mountTimeout allows for a network volume that moves to another machine, and for an autoscaler that adds one.
	mountTimeout = 2 * time.Minute
	// lostMountTimeout applies to a node that the operator has given up, once another volume is mounted. The holders'
	// leases run down meanwhile.
	lostMountTimeout = 15 * time.Second

	// workerMemoryFactor relates a worker's memory limit to a node's. "holdfast recover" holds the table of each snapshot
	// and two copies, where a node holds two tables.
	workerMemoryFactor = 2

	cordonTaint = "node.kubernetes.io/unschedulable"
	cordonLabel = "holdfast/tolerates-cordon" // marks a worker that tolerates that taint
)

// mountVolumes starts a worker for each node whose volume may be mountable, and waits until they run or cannot.
func (s *site) mountVolumes() error {
	firstSeen := map[string]time.Time{} // by worker; a slow API must not use up its time
	return s.await(2*mountTimeout, func() (string, error) {
		var starting []string
		for _, id := range s.ids {
			if s.obstacle(id) != "" {
				// A worker from before the obstacle would stay on a lost machine, or keep a claim from being replaced.
				delete(s.unmountable, id)
				if err := s.deleteIdle(workerRole, id); err != nil {
					return "", err
				}
				continue
			}
			isSettled, err := s.advanceWorker(id)
			if exceedsQuota(err) && s.memoryFactor > 1 {
				// The first workers may have taken the room that would suffice for all at a node's size.
				s.memoryFactor = 1
				s.deleteWorkers(s.ctx)
				return "room in the quota", nil
			}
			if err != nil {
				return "", fmt.Errorf("start a pod for the volume of %s: %w", id, err)
			}

			w := s.worker(id)
			if !w.exists() || firstSeen[w.Name].IsZero() {
				firstSeen[w.Name] = time.Now()
			}
			limit := mountTimeout
			if s.isNamed(id) && s.hasRunningWorker() {
				limit = lostMountTimeout
			}
			switch {
			case isSettled || s.unmountable[id]:
			case time.Since(firstSeen[w.Name]) > limit:
				s.unmountable[id] = true
			default:
				starting = append(starting, fmt.Sprintf("a pod to mount the volume of %s", id))
			}
		}
		return strings.Join(starting, ", "), nil
	})
}

// obstacle returns why no worker may mount a node's volume, or "". An unbound claim would get its volume on the
// worker's machine, which may be the survivor's.
func (s *site) obstacle(id string) string {
	c := s.claimOf(id)
	switch {
	case s.isOnLostMachine(s.pods[id]):
		return s.describe(s.pods[id])
	case c.volume() == "" && id != s.spare:
		return "it has no volume"
	case c.isTerminating():
		return "its claim is being deleted"
	}
	return ""
}

func (s *site) worker(id string) pod { return s.pods[s.workers[id]] }

func (s *site) hasRunningWorker() bool {
	return slices.ContainsFunc(s.ids, func(id string) bool { return s.runs(s.worker(id)) })
}

// advanceWorker takes the next step toward a running worker, and reports whether there is nothing more to wait for.
func (s *site) advanceWorker(id string) (isSettled bool, err error) {
	w := s.worker(id)
	toleratesCordon := w.Labels[cordonLabel] != ""
	switch {
	case !w.exists():
		return false, s.replaceWorker(id, false)
	case w.isUnschedulable() && id == s.spare:
		return false, nil // its volume may yet be provisioned
	case w.isUnschedulable() && s.hasCordonedMachine() && !toleratesCordon:
		// The volume may be on that machine, and must not pass for lost.
		return false, s.replaceWorker(id, true)
	case w.isUnschedulable() && s.set.isStopped() && !s.hasRunningWorker() && !s.isNamed(id):
		return false, nil // without the nodes' pods, only this one can make an autoscaler add a machine
	case (w.hasEnded() || w.cannotStart()) && !s.isNamed(id):
		return true, errors.New(s.describe(w))
	}
	return s.runs(w) || s.isStuck(w) || w.hasEnded() || w.cannotStart(), nil
}

// replaceWorker first deletes the workers of earlier runs, which can keep the volume attached to another machine.
func (s *site) replaceWorker(id string, toleratesCordon bool) error {
	if err := s.deleteIdle(workerRole, id); err != nil {
		return err
	}

	p := s.set.idlePod(workerRole, id)
	p.Spec.NodeName = s.pods[id].Spec.NodeName // a volume is attached to one machine at a time
	if toleratesCordon {
		p.Spec.Tolerations = append(slices.Clone(p.Spec.Tolerations), toleration{Key: cordonTaint, Operator: "Exists"})
		p.Labels[cordonLabel] = "true"
	}
	data := volume{Name: s.set.dataMount().Name}
	data.Claim.Name = s.set.claimName(id)
	p.Spec.Volumes = []volume{data}

	c := &p.Spec.Containers[0]
	c.Image = cmp.Or(s.image, c.Image)
	c.VolumeMounts = []mount{s.set.dataMount()}
	c.limitLike(s.set.container(), s.memoryFactor)
	return s.createWorker(id, p)
}

// createWorker records even a failure, which may have left a pod for deleteWorkers.
func (s *site) createWorker(id string, p pod) error {
	name, err := s.createIdle(p, nodeSize)
	s.workers[id] = name
	return err
}

// deleteWorkers selects them by label, because createIdle can leave pods whose names it does not know. It only warns of a
// failure, because a worker ends by itself.
func (s *site) deleteWorkers(ctx context.Context) {
	ids := slices.Sorted(maps.Keys(s.workers))
	clear(s.workers)
	failures := make([]error, len(ids))
	inParallel(ids, func(i int, id string) { failures[i] = s.k.deleteLabeled(ctx, roleLabel(workerRole), id) })
	for i, err := range failures {
		if err != nil {
			s.Say(`warning: %v; run "%s delete pod -l %s=%s"`, err, s.kubectlLine(), roleLabel(workerRole), ids[i])
		}
	}
}

func (s *site) Recover(id, oldDir, newDir string, flags ...string) error {
	args := []string{"recover", oldDir, newDir, "--peer-addr=" + s.set.settings().peerAddr(id)}
	return s.createDirectory("recovering", id, newDir, nil, append(args, flags...)...)
}

// createDirectory runs holdfast in a node's worker, unless the last look has found the directory.
func (s *site) createDirectory(doing, id, dir string, stdin io.Reader, args ...string) error {
	_, l := recovery.SplitDir(dir)
	if _, exists := s.nodes[slices.Index(s.ids, id)].Host.Data[l]; !exists {
		s.Say("%s %s", doing, id)
		if _, err := s.k.exec(s.ctx, s.workers[id], stdin, args...); err != nil {
			return fmt.Errorf("%s %s: %w", doing, id, err)
		}
	}

	// "kubectl exec" also exits with 0 if its stream breaks. Nodes that start without the directory create an empty one.
	report, err := s.report(s.workers[id], id, dir)
	if err != nil {
		return fmt.Errorf("examine %s on %s: %w", dir, id, err)
	}
	if d := report.Data[l]; !d.IsUnstarted() {
		return fmt.Errorf("examine %s on %s: %s", dir, id, cmp.Or(d.Problem, "it was not written, as after a broken connection to the pod"))
	}
	return nil
}

package podrecovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recoverycli"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

const (
	pollInterval   = 500 * time.Millisecond
	reportInterval = 10 * time.Second
)

// site is the recovery.Site of a StatefulSet.
type site struct {
	recovery.Operator
	options
	inventory // as last seen

	ctx       context.Context
	k         kubernetes
	dialAdmin func(ctx context.Context, network, addr string) (net.Conn, error) // nil for the real network
	request   recovery.Request
	ids       []string // the pods' names, by ordinal

	workers     map[string]string // the name of each node's worker; empty if its creation has failed
	machineOf   map[string]string // where each node's volume was last seen mounted
	unmountable map[string]bool   // nodes whose worker has not started in time, and is not waited for again
	nodes       recovery.Nodes    // from the last look
	hasStopped  bool              // StopAll has succeeded in this run
	started     recovery.Lineage  // with which this run has tried to start the nodes
	wasEmpty    map[string]bool   // nodes that had no cluster's data then

	memoryFactor int // workerMemoryFactor, or 1 once a quota has denied a worker

	// Only for a rebuild.
	imageReport *recovery.Host // from the workers' image, without a volume
	spare       string         // the node whose unbound claim a worker may mount
}

func newSite(ctx context.Context, operator recovery.Operator, k kubernetes, o options) *site {
	return &site{
		Operator: operator, options: o, ctx: ctx, k: k, memoryFactor: workerMemoryFactor,
		workers: map[string]string{}, machineOf: map[string]string{}, unmountable: map[string]bool{}, wasEmpty: map[string]bool{},
	}
}

// run returns an error with an exit code.
func (s *site) run() error {
	if err := s.load(); err != nil {
		return cmp.Or(cli.Interrupted(s.ctx), recoverycli.Exit(err))
	}

	var err error
	s.request, err = s.shared.Resolve(s.set.settings().clusterName, s.ids)
	switch {
	case err != nil:
	case s.givesUp:
		err = recoverycli.Exit(s.giveUp())
	default:
		err = recoverycli.Exit(s.recover())
	}

	ctx := context.WithoutCancel(s.ctx) // each request has its own timeout
	s.deleteWorkers(ctx)
	if err == nil {
		return nil
	}
	return s.withNextStep(ctx, cmp.Or(cli.Interrupted(s.ctx), err))
}

func (s *site) recover() error {
	err := recovery.Run(s, s.request)
	if errors.Is(err, recovery.ErrNoDisk) {
		s.showHowToFreeAClaim()
	}
	return err
}

// load reads the StatefulSet, and makes the checks that need no node.
func (s *site) load() (err error) {
	s.set, err = s.k.statefulSet(s.ctx, s.name)
	if err != nil {
		return recovery.Refuse(`%v. Check that "kubectl --context %s get statefulsets -A" lists %s in the namespace %s`,
			err, escape.ShellWord(s.context), s.name, s.namespace)
	}
	if err := s.set.checkSupported(); err != nil {
		return err
	}

	size := cmp.Or(s.set.Spec.Replicas, s.replicas, s.set.recordedSize())
	switch {
	case size == 0:
		return recovery.Refuse("%s is scaled to 0, and has no record of its size: add --replicas with the number of nodes", s.name)
	case s.replicas != 0 && s.replicas != size:
		return recovery.Refuse("%s has %d replicas, not %d: leave --replicas out", s.name, size, s.replicas)
	}
	for i := range size {
		s.ids = append(s.ids, fmt.Sprint(s.name, "-", i))
	}
	return s.checkRights()
}

// checkRights omits those for the rescue backup, which the operator can go without.
func (s *site) checkRights() error {
	const listNodes = "list nodes --all-namespaces"
	actions := []string{
		listNodes, "list persistentvolumeclaims", "list pods", "get pods", "create pods", "delete pods",
		"create pods --subresource=exec", "patch statefulsets.apps/" + s.name,
	}
	if s.shared.Rebuilds() {
		actions = append(actions, "create persistentvolumeclaims")
	}

	denied := make([]string, len(actions))
	failures := make([]error, len(actions))
	inParallel(actions, func(i int, action string) {
		allowed, err := s.k.allows(s.ctx, action)
		failures[i] = err
		if !allowed {
			denied[i] = action
		}
	})

	denied = slices.DeleteFunc(denied, func(action string) bool { return action == "" })
	if err := cmp.Or(failures...); err != nil || len(denied) == 0 {
		return err
	}
	remedy := "Use a context with these rights, or ask an administrator"
	if slices.Contains(denied, listNodes) {
		remedy += `. A namespace's administrator can also take the steps of "Recover a directory by hand" in the manual`
	}
	return recovery.Refuse(`"kubectl auth can-i" denies: %s. %s`, strings.Join(denied, ", "), remedy)
}

func inParallel[T any](items []T, do func(int, T)) {
	var all sync.WaitGroup
	for i, item := range items {
		all.Go(func() { do(i, item) })
	}
	all.Wait()
}

const errChanged = recovery.Refusal("something else has changed the StatefulSet meanwhile: " +
	"suspend the reconciler, make sure that no other operator is recovering this cluster, and repeat the command")

// refresh updates the inventory, and fails if anything but this run has changed the StatefulSet's spec.
func (s *site) refresh() error {
	inv, err := s.k.inventory(s.ctx)
	if err != nil {
		return err
	}
	inv.set, err = s.k.statefulSet(s.ctx, s.name)
	if err != nil {
		return err
	}
	if inv.set.UID != s.set.UID || inv.set.Generation != s.set.Generation {
		return errChanged
	}
	s.inventory = inv
	return nil
}

func (s *site) apply(u update) error {
	set, err := s.k.patch(s.ctx, s.name, s.set.patchFor(u))
	if err == nil {
		s.set = set
		return nil
	}
	// The API server does not say which part of a patch has failed.
	isRejected := strings.Contains(err.Error(), "request is invalid")
	if isRejected && errors.Is(s.refresh(), errChanged) {
		return errChanged
	}
	return err
}

var errTimeout = errors.New("timed out")

// await polls until pending, which gets a fresh inventory, no longer returns what it is waiting for.
func (s *site) await(limit time.Duration, pending func() (string, error)) error {
	started := time.Now()
	reported := started
	for {
		if err := s.refresh(); err != nil {
			return err
		}
		what, err := pending()
		switch {
		case err != nil || what == "":
			return err
		case time.Since(started) > limit:
			return fmt.Errorf("%w after %v while waiting for %s", errTimeout, limit, what)
		case time.Since(reported) > reportInterval:
			s.Say("waiting for %s", what)
			reported = time.Now()
		}
		if !cli.Sleep(s.ctx, pollInterval) {
			return s.ctx.Err()
		}
	}
}

// isNamed reports whether the operator has given up a node's data, in this run or on record.
func (s *site) isNamed(id string) bool {
	recorded, _ := s.set.revertedDirs() // Look reports an invalid record
	return slices.Contains(s.request.Lost, id) || slices.Contains(s.request.Reverted, id) || recorded[id] == s.set.settings().dataDir
}

func (s *site) claimOf(id string) claim { return s.claims[s.set.claimName(id)] }

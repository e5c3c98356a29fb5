// Package drill does harm to a running cluster on purpose, has clients use it
// meanwhile, and reports what they noticed: how long no lock was granted, whom it
// cost an acquire, and whether any promise was broken.
package drill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	check "github.com/holdfast-lock/holdfast/cluster/verify"
)

// Config says what is done to whom.
type Config struct {
	Nodes []Node
	// StopCmd sends {signal} (TERM, KILL, STOP or CONT) to {node}, through the shell.
	// Without {signal} in it, it stops the node in good order, and only scenarios that
	// need no more can be run. StartCmd starts {node}; it may come for one that runs.
	StopCmd, StartCmd string
	Scenarios         []string
	Rounds            int           // of each scenario
	Allow             time.Duration // added to the gaps that a scenario may have
	// Patience is how long the cluster may take to be well again. It bounds a drill that
	// fails; how long it took is measured by its callers.
	Patience    time.Duration
	Progress    io.Writer
	Credentials Credentials
}

const calmTime = time.Second

// Possible are the scenarios that a stop command is good for.
func Possible(stopCmd string) (names []string) {
	for _, s := range scenarios {
		if s.possible(stopCmd) {
			names = append(names, s.name)
		}
	}
	return names
}

func (s *scenario) possible(stopCmd string) bool {
	return len(s.signals) == 0 || strings.Contains(stopCmd, "{signal}")
}

// chosen are the scenarios to run, or what is wrong with the list.
func (c *Config) chosen() (list []scenario, err error) {
	for _, name := range c.Scenarios {
		i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no scenario %q", name)
		}
		if s := &scenarios[i]; !s.possible(c.StopCmd) {
			return nil, fmt.Errorf("%s needs a stop command that can send %s: put {signal} into it", name, strings.Join(s.signals, " and "))
		}
		list = append(list, scenarios[i])
	}
	return list, nil
}

// Check says what is wrong with the configuration.
func (c *Config) Check() error {
	_, err := c.chosen()
	switch {
	case err != nil:
		return err
	case len(c.Scenarios) == 0:
		return errors.New("no scenario is chosen")
	case len(c.Nodes) < 3:
		return fmt.Errorf("%d nodes are named: a cluster that survives anything has three or more", len(c.Nodes))
	case c.Rounds < 1:
		return errors.New("less than one round is no drill")
	}
	return nil
}

// Run runs the scenarios one after the other. A cluster that fails them is no error
// but a Report that is not OK; an error is a drill that could not be held.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	list, err := cfg.chosen()
	if err != nil {
		return nil, err
	}
	f := &fleet{nodes: cfg.Nodes, stop: cfg.StopCmd, start: cfg.StartCmd, patience: cfg.Patience, credentials: cfg.Credentials}
	if err := f.well(ctx); err != nil {
		return nil, fmt.Errorf("the cluster is not well before the drill: %w", err)
	}
	rep := &Report{Started: time.Now(), Nodes: cfg.Nodes, OK: true}
	for _, s := range list {
		fmt.Fprintf(cfg.Progress, "%s: %s\n", s.name, s.about)
		res, err := run(ctx, cfg, f, s)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
		rep.Scenarios = append(rep.Scenarios, res)
		rep.OK = rep.OK && res.OK
		fmt.Fprintln(cfg.Progress, "  "+res.verdict())
		if res.broken {
			break // the cluster is not well: what came next would say nothing
		}
	}
	return rep, nil
}

// run holds one scenario under load.
func run(ctx context.Context, cfg Config, f *fleet, s scenario) (*Result, error) {
	rec := check.NewRecorder()
	stop, err := load(ctx, f, rec)
	if err != nil {
		return nil, err
	}
	defer stop()
	res := &Result{ // lists that are empty are lists in JSON too
		Name: s.name, About: s.about, Limits: s.limits.with(cfg.Allow),
		Rounds: []Round{}, Violations: []check.Violation{}, Faults: []Window{},
	}
	var faults []check.Fault
	var stopped time.Duration
	before, now := 0, 0 // operations that were recorded by the end of the last two rounds
	err = calm(ctx)
	for i := 0; i < cfg.Rounds && err == nil; i++ {
		r := &round{fleet: f, rec: rec, calm: calm}
		if err = s.harm(ctx, r); err == nil {
			stopped = rec.Now() - time.Since(f.undone)
			err = calm(ctx)
		}
		if err == nil {
			err = f.well(ctx) // a node that has just been started may lose sight of its leader while it catches up
		}
		faults = append(faults, r.faults...)
		h, all := rec.Since(before)
		before, now = now, all
		res.add(h, r.faults)
		if len(res.Rounds) > i { // it did not fail before anything was done
			fmt.Fprintf(cfg.Progress, "  %*d/%d  %v\n", len(fmt.Sprint(cfg.Rounds)), i+1, cfg.Rounds, res.Rounds[i])
		}
	}
	var sick *notWell
	if errors.As(err, &sick) {
		res.broken, err = true, nil
	}
	if err != nil {
		return nil, err
	}
	stop()
	for _, one := range faults {
		rec.AddFault(one)
	}
	if sick != nil {
		stopped = 0
		res.Violations = append(res.Violations, check.Violation{Check: "recovered", Text: sick.text})
	}
	res.judge(rec.History(), stopped)
	return res, nil
}

// keptLease is the longest that a cluster grants, but for a little.
const keptLease = 4 * time.Minute

// load starts all clients; they have ended when stop returns.
func load(ctx context.Context, f *fleet, rec *check.Recorder) (stop func(), err error) {
	cfg := check.Workload{
		Names: map[string]string{}, Clients: 10, Loners: 3, Seed: rand.Uint64(), Recorder: rec, Resource: &check.Resource{},
		Dial: f.credentials.dial,
	}
	for _, n := range f.nodes {
		cfg.Endpoints = append(cfg.Endpoints, n.Addr)
		cfg.Names[n.Addr] = n.Name
	}
	// Keys of this drill alone: others may use the cluster, or have used it.
	cfg.Prefix = fmt.Sprintf("drill/%08x/", rand.Uint32())
	for i := range 3 {
		cfg.Keys = append(cfg.Keys, fmt.Sprint("key", i))
	}
	cl, err := client.Open(ctx, cfg.Endpoints, append(f.credentials.options(), client.WithLabel("holdfast drill"))...)
	if err != nil {
		return nil, err
	}
	// One lock outlasts every outage: nodes that came back without their locks could be taken for well else.
	kept, err := cl.Acquire(ctx, cfg.Prefix+"kept", client.WithLease(keptLease))
	if err != nil {
		cl.Close()
		return nil, err
	}
	end := func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		if s, err := cl.Query(ctx, kept.Key()); err == nil && s.Token != kept.Token() {
			rec.AddStrange("a lock that nobody gave back is gone: %s had token %d, and has %d", kept.Key(), kept.Token(), s.Token)
		}
		_ = kept.Release(ctx)
		cl.Close()
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { check.RunWorkload(ctx, cfg) })
	for id := range callers {
		wg.Go(func() { call(ctx, cl, rec, cfg.Prefix, id) })
	}
	return sync.OnceFunc(func() { cancel(); wg.Wait(); end() }), nil
}

// calm lets a moment pass.
func calm(ctx context.Context) error {
	select {
	case <-time.After(calmTime):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

//go:build integration && nightly && linux

package conformance

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

const (
	sharedKey    = "billing/report"
	sharedPeriod = 10 * time.Second
	sharedOutage = 30 * time.Second
)

// A sharedJob is one job that every client calls at each tick.
type sharedJob struct {
	*trial
	cluster *clustertest.Cluster
	clients []jobClient
	callers map[string]*process

	began   time.Time
	waiting map[string]*call // of this tick, by client
}

// TestJobsFromEveryCaller has all clients and the command share one job. Each tick must complete once, unless every run fails.
func TestJobsFromEveryCaller(t *testing.T) {
	ownTest(t)
	defer reportFailure(t)
	j := &sharedJob{trial: newTrial(t, ""), cluster: clustertest.Start(t, 3), callers: map[string]*process{}}
	defer j.end()
	j.cluster.WaitReady()
	j.clients = slices.DeleteFunc(jobClients(t), func(c jobClient) bool { return c.name == "gateway" })

	j.tick("every run fails", false, func() {
		for len(j.waiting) > 0 {
			_, run := j.nextRun()
			run.finish(true).fails(adapter.Failed)
		}
	})
	j.tick("all runs but the last fail", true, func() {
		for len(j.waiting) > 1 {
			_, run := j.nextRun()
			run.finish(true).fails(adapter.Failed)
		}
		j.complete(func() {})
	})
	j.tick("a crash", true, func() {
		name, _ := j.nextRun()
		j.callers[name].signal(syscall.SIGKILL)
		delete(j.callers, name)
		j.complete(func() {})
	})
	j.tick("the leader is killed during the run", true, func() {
		j.complete(func() {
			leader := j.cluster.WaitLeader()
			leader.Kill()
			j.cluster.WaitLeader()
			leader.Start()
		})
	})
	j.tick("an outage begins as the run succeeds", true, func() {
		name, run := j.nextRun()
		j.stopCluster()
		run.finish(false)
		j.restartCluster()
		j.require(run.succeeds().Ran, "%s reports a skip", name)
	})

	time.Sleep(sharedPeriod)
	j.stopCluster()
	j.callAll()
	j.restartCluster()
	j.complete(func() {})
	j.endTick("the tick is in an outage", true)
}

// tick calls the job from every client once the last success is forgotten. runs ends the runs of the tick.
func (j *sharedJob) tick(name string, completes bool, runs func()) {
	time.Sleep(sharedPeriod)
	j.callAll()
	runs()
	j.endTick(name, completes)
}

func (j *sharedJob) callAll() {
	j.began = time.Now()
	j.waiting = map[string]*call{}
	for _, client := range j.clients {
		if j.callers[client.name] == nil {
			j.command = client.adapter
			j.callers[client.name] = j.startAdapter()
			j.callers[client.name].open(command{Endpoints: strings.Split(j.cluster.Endpoints(), ",")})
		}
	}
	for name, p := range j.callers {
		j.waiting[name] = p.send("once", command{Key: sharedKey, PeriodMS: int(sharedPeriod.Milliseconds()), UnsetWait: true, LeaseMS: 15_000})
	}
}

// nextRun returns the call that has started the job, once all others wait behind it.
func (j *sharedJob) nextRun() (name string, run *call) {
	j.await("a run", func() bool {
		for name, run = range j.waiting {
			if run.done() {
				return true
			}
		}
		return false
	})
	j.require(run.succeeds().Token != 0, "%s has skipped a job that is due", name)
	j.t.Log("run by", name)
	delete(j.waiting, name)

	j.await("the waiters", func() bool { return int(j.cluster.Query(sharedKey).Waiters) == len(j.waiting) })
	return name, run
}

// complete lets the next run succeed after a fault.
func (j *sharedJob) complete(fault func()) {
	name, run := j.nextRun()
	fault()
	j.require(run.finish(false).succeeds().Ran, "%s reports a skip", name)
}

// endTick requires that the remaining callers skip the job, and that the check covers the tick only if it is complete.
func (j *sharedJob) endTick(name string, completes bool) {
	for _, a := range j.waiting {
		a.skips()
	}

	j.cluster.WaitReady()
	maxAge := time.Since(j.began).Truncate(time.Second) + sharedPeriod/2 // the previous success is a whole period older
	check := j.cluster.CLI("jobs", "--prefix", "billing/", "--max-age", fmt.Sprint(maxAge))
	code := check.Wait(clustertest.Patience)
	j.t.Logf("%s: %d skipped; %s", name, len(j.waiting), check.Out)
	j.require((code == 0) == completes, "%s: the check exits with %d: %s%s", name, code, check.Out, check.Err)
}

func (j *sharedJob) stopCluster() {
	for _, n := range j.cluster.Nodes {
		n.Kill()
	}
}

func (j *sharedJob) restartCluster() {
	time.Sleep(sharedOutage)
	for _, n := range j.cluster.Nodes {
		n.Start()
	}
}

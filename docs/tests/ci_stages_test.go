//go:build integration

package tests

import (
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// A pipeline is one run of the recipe for CI stages. Each of its stages is a script of its own, as in a CI system.
type pipeline struct {
	recipe
	work, cleanup string
}

// startPipeline runs the first stage.
func startPipeline(r recipe) pipeline {
	r.Helper()
	stages := strings.Split(r.blocks[0], "\n\n")
	if len(stages) != 3 {
		r.Fatalf("found %d stages, want 3", len(stages))
	}
	token := r.start(stages[0] + "\necho token=$token").finish()
	// The added line keeps the shell from using exec by itself.
	return pipeline{recipe: r, work: token + stages[1] + "\nexit", cleanup: token + stages[2]}
}

// works waits until a working stage has printed its renewal, and has started the user's program.
func (s script) works() script {
	s.Helper()
	for {
		line, err := s.stdout.ReadString('\n')
		if err != nil {
			s.Fatalf("the stage has not started its program: %v", err)
		}
		if strings.HasPrefix(line, "./") {
			return s
		}
	}
}

// mustNotWork checks that a stage fails without starting the user's program.
func (s script) mustNotWork() {
	s.Helper()
	_ = s.stdin.Close()
	output, _ := io.ReadAll(s.stdout)
	if err := s.cmd.Wait(); err == nil || strings.Contains(string(output), "./") {
		s.Errorf("the stage printed %q, with the result %v", output, err)
	}
}

// mustFollow checks that code starts its program only after a running stage has succeeded.
func (r recipe) mustFollow(running script, code string) {
	r.Helper()
	next := r.start(code)
	r.await("billing/staging.step", 1, 1)
	running.finish()
	next.works().finish()
}

var pipelineSlips = map[string]func(p pipeline){
	"a stage is started twice": func(p pipeline) {
		first := p.start(p.work).works()
		if left := p.await("billing/staging", 1, 0)[0].Remaining; left < 50*time.Minute {
			p.Errorf("%v of the lease remain", left)
		}
		p.mustFollow(first, p.work)
	},
	"a stage outlasts its lease": func(p pipeline) {
		p.start(p.cleanup).finish()
		short := p.recipe
		short.blocks = []string{strings.ReplaceAll(p.blocks[0], "--lease 1h", "--lease 10s")}
		expiring := startPipeline(short)
		slow := p.start(expiring.work).works()

		p.mustFollow(slow, startPipeline(p.recipe).work)
		p.start(expiring.work).mustNotWork()
	},
	"a stage still runs at the cleanup": func(p pipeline) {
		running := p.start(p.work).works()
		p.start(p.cleanup).finish()
		p.mustFollow(running, startPipeline(p.recipe).work)
	},
	"a stage is still queued at the cleanup": func(p pipeline) {
		running := p.start(p.work).works()
		queued := p.start(p.work)
		p.await("billing/staging.step", 1, 1)
		p.start(p.cleanup).finish()
		running.finish()
		queued.mustNotWork()
	},
	"another job follows the cleanup": func(p pipeline) {
		running := p.start(p.work).works()
		p.start(p.cleanup).finish()
		p.mustFollow(running, matches("`(holdfast lock billing/staging [^`]*)`", read(p.T, pipelinesPage))[0])
	},
	"a stage is canceled in the queue": func(p pipeline) {
		running := p.start(p.work).works()
		canceled := p.start(p.work)
		p.await("billing/staging.step", 1, 1)
		p.check(canceled.cmd.Process.Signal(syscall.SIGTERM))
		p.await("billing/staging.step", 1, 0)
		running.finish()
		canceled.mustNotWork()
	},
	"an outage": func(p pipeline) {
		running := p.start(p.work).works()
		p.node.Kill()
		time.Sleep(14 * time.Second) // it would stop a job with the default lease
		p.node.Start()
		p.await("billing/staging", 1, 0)
		p.mustFollow(running, p.work)
	},
}

// testCIStages gives each slip a node of its own, because they all use the same keys.
func testCIStages(r recipe) {
	for name, slip := range pipelineSlips {
		r.Run(name, func(t *testing.T) {
			t.Parallel()
			node := clustertest.Start(t, 1).WaitReady()
			slip(startPipeline(recipe{T: t, node: node, cl: openClient(t, node), blocks: r.blocks}))
		})
	}
}

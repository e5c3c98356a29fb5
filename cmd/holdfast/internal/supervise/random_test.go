//go:build unix

package supervise

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

var seeds = flag.Uint64("seeds", 400, "the number of jobs in TestRandomJobs")

func TestRandomJobs(t *testing.T) {
	for seed := range *seeds {
		simulate(t, randomScenario(rand.New(rand.NewPCG(seed, 1))), seed)
	}
}

func randomScenario(r *rand.Rand) scenario {
	both := func(first, second func(*simulation)) func(*simulation) {
		return func(s *simulation) {
			first(s)
			second(s)
		}
	}
	endings := []func(*simulation){
		nil, sigterm, typeCtrlC, loseLock, killFirst, suspendSupervisor, killSupervisor,
		both(sigterm, sigterm), both(sigterm, suspendSupervisor),
	}
	modes := []KillMode{KillAuto, KillAuto, KillMixed, KillGroup}
	return scenario{
		plan:     plan{Mode: modes[r.IntN(len(modes))], KillAfter: time.Second},
		lease:    []time.Duration{time.Second, shortLease, time.Minute}[r.IntN(3)],
		ending:   endings[r.IntN(len(endings))],
		inGVisor: r.IntN(8) == 0,
		job: func(p *proc) {
			for range r.IntN(3) {
				p.detach("daemon", randomDaemon(r))
			}
			p.sleep(time.Second)
			randomMember(r, 3)(p)
		},
	}
}

// randomPause is often so short that a process forks and exits within one step of the watchdog.
func randomPause(r *rand.Rand) time.Duration {
	limits := []time.Duration{1, 20 * time.Millisecond, time.Second, 2 * time.Second}
	return time.Duration(r.Int64N(int64(limits[r.IntN(len(limits))])))
}

// randomMember returns a shell or another program, which starts others and may wait for them.
func randomMember(r *rand.Rand, depth int) program {
	return func(p *proc) {
		if name := []string{"", "sh", "program"}[r.IntN(3)]; name != "" {
			p.exec(name)
		}
		switch r.IntN(6) {
		case 0, 1:
			p.catchStops()
		case 2:
			p.ignore(unix.SIGTERM)
		case 3:
			p.setpgid()
		}

		for range r.IntN(depth + 1) {
			child := p.fork(randomMember(r, depth-1))
			if r.IntN(3) == 0 {
				p.wait(child)
			}
			p.sleep(randomPause(r))
		}
		p.sleep(randomPause(r))
		p.exit([]int{0, 0, 1, 137}[r.IntN(4)])
	}
}

// randomDaemon returns a service that hands over to a fork of itself a few times.
func randomDaemon(r *rand.Rand) program {
	var generation func(left int) program
	generation = func(left int) program {
		return func(p *proc) {
			if left == 0 {
				p.sleep(forever)
			}
			p.sleep(300*time.Millisecond + randomPause(r))
			p.fork(generation(left - 1))
			p.sleep(300*time.Millisecond + randomPause(r))
		}
	}
	return func(p *proc) {
		p.isDaemon = true
		p.setsid()
		generation(r.IntN(3))(p)
	}
}

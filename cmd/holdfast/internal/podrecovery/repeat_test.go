package podrecovery

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// forEachInterruption runs a test after the command was killed at each of its changes.
func forEachInterruption(t *testing.T, prepare func(*fake), flags string, test func(*fake)) {
	var changes []string
	withLostMachines(t, func(f *fake) {
		prepare(f)
		f.run(flags, "exit 0$")
		changes = f.changes
	})
	for i, change := range changes {
		t.Run(fmt.Sprint(i, " ", change), func(t *testing.T) {
			withLostMachines(t, func(f *fake) {
				prepare(f)
				f.killAfter = i + 1
				f.run(flags, "killed")
				f.killAfter = 0
				test(f)
			})
		})
	}
}

func oneEmptyPod(f *fake) { f.setAside("h-2") }

func TestRepeatCompletes(t *testing.T) {
	forEachInterruption(t, oneEmptyPod, lost, func(f *fake) {
		f.run(lost, recovered)
		f.checkNoIdlePods()
		if len(f.formed) != 1 {
			f.Errorf("clusters %q have formed", f.formed)
		}
	})
}

// A node's pod can end at any time during a look. In a second recovery, its settings differ from the defaults.
func TestPodEndsDuringTheLook(t *testing.T) {
	for delay := time.Duration(0); delay < 5*time.Second; delay += pollInterval / 2 {
		withLostMachines(t, func(f *fake) {
			recoverAll(f)
			f.setAside("h-1", "h-2")
			f.terminate("h-0")
			f.stopsAt["h-0"] = time.Now().Add(delay)
			f.set.Spec.Replicas = 0
			f.run(lost+" --replicas 3", recovered)
		})
	}
}

// The survivor does not start, so no plan is committed, and its old data advances before the repeat.
func TestRepeatStartsNoStalePlan(t *testing.T) {
	forEachInterruption(t, oneEmptyPod, lost, func(f *fake) {
		if len(f.formed) > 0 {
			return
		}
		f.crashing = []string{"h-0"}
		time.Sleep(time.Hour)
		d := f.disk("h-0").data[""]
		d.Index = 200
		f.disk("h-0").data[""] = d
		f.at("Recover?", func() { f.crashing = nil })

		f.run(lost, recovered)
		if p := f.pods["h-0"]; f.dataOf(p).Index != 200 || f.pauseLeft(f.dataOf(p)) < lease {
			f.Errorf("started %+v with %+v", f.dataOf(p), p.settings())
		}
	})
}

func TestGivingUpStartsNoPlan(t *testing.T) {
	forEachInterruption(t, unchanged, lost, func(f *fake) {
		if len(f.formed) > 0 {
			return
		}
		f.crashing = []string{"h-0"}
		f.declinePlan(lost)
		f.crashing = nil
		f.run(lost+" --give-up", "with the data in /var/lib/holdfast\n")
		f.bootMachines()
		f.settle()
		f.checkNoIdlePods()
		if len(f.formed) > 0 || !f.hasLeader(f.pods["h-0"]) {
			f.Errorf("the old cluster has no leader, or %q have formed", f.formed)
		}
	})
}

func recoverAlone(f *fake) {
	f.run(lost, recovered)
	f.setAside("h-1", "h-2")
	f.settle()
}

func recoverAll(f *fake) {
	recoverAlone(f)
	f.bootMachines()
	f.settle()
}

func TestRepeatOnlyVerifies(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		const flags = lost + " --no-grants-until 2000-01-01T05:00:00Z"
		f.run(flags, recovered)
		f.run("", "already.*"+recovered)
		checkNothingChanged(f)

		// The change does not reach the survivor, because another pod is Pending.
		f.node().Env = f.node().Env.with(dataDirSetting, imageDataDir)
		f.run("--no-pause", "h-0 runs from.*restart nothing")
		checkNothingChanged(f)
	})
}

func TestPauseFlagsRestartNoPod(t *testing.T) {
	pauses := map[string]time.Time{"--no-pause": {}, "--no-grants-until 2000-01-01T05:00:00Z": time.Date(2000, 1, 1, 5, 0, 0, 0, time.UTC)}
	for _, prepare := range []func(*fake){recoverAlone, recoverAll} {
		for flag, want := range pauses {
			withLostMachines(t, func(f *fake) {
				prepare(f)
				f.run(flag, recovered)
				excess := f.pauseLeft(f.dataOf(f.pods["h-0"])) - max(time.Until(want), 0)
				if excess < 0 || excess >= time.Second || fmt.Sprint(f.changes) != "[pause]" {
					f.Errorf("%s: the pause is off by %v after %q", flag, excess, f.changes)
				}
			})
		}
	}
}

func TestRepeatReturnsTheSurvivorsMachine(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		recoverAlone(f)
		delete(f.pods, "h-0")
		f.settle()
		if !f.pods["h-0"].isUnschedulable() {
			f.Fatal("no empty pod has taken the machine")
		}
		f.run("", "already.*voters: h-0\n.*patch pv pv-data-h-2.*exit 0$")
	})
}

func TestBrokenStreamStartsNoNode(t *testing.T) {
	for flags, prepare := range map[string]func(*fake){lost: unchanged, fromZero: noVolume(unchanged)} {
		withLostMachines(t, func(f *fake) {
			prepare(f)
			f.breaksStream = true
			f.run(flags, "was not written.*The nodes are stopped.*exit 70$")
			f.checkNoIdlePods()
			f.breaksStream = false
			f.run(flags, recovered)
			checkRecovered(f)
		})
	}
}

func TestInterruptionAfterTheStart(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.at("Recover?", func() { f.crashing = []string{"h-0"} })
		f.beforeChange = func(what string) {
			if what == "patch" && f.set.isStopped() {
				f.interrupt()
			}
		}
		f.run("--reverted h-1,h-2", "have been started: a repeat, without any --reverted, prints the final steps")

		f.crashing = nil
		f.bootMachines()
		f.settle()
		f.run("", "already.*h-1 has started on the volume pv-data-h-1.*exit 0$")
	})
}

// Without a leader, a repeat makes a new plan.
func TestFailedStartPromisesNoFinalSteps(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.at("Recover?", func() { f.crashing = []string{"h-0"} })
		if out := f.run(lost, "scaling h to 3.*exit 70$"); strings.Contains(out, "final steps") {
			f.Error(out)
		}
	})
}

func TestRevertOfAnEarlierRecoveryIsNotListed(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.run("--reverted h-1,h-2", recovered)
		f.setAside("h-1", "h-2")
		f.bootMachines()
		f.settle()
		for _, id := range []string{"h-0", "h-2"} {
			f.setMachine(f.pods[id].Spec.NodeName, "Unknown")
		}
		if out := f.run("--lost h-0,h-2", "ready voters: h-1\n"); strings.Contains(out, "h-1 has started on the volume") {
			f.Error(out)
		}
	})
}

// The fake requires that no output states it twice.
func TestExitStatesWhetherTheNodesAreStopped(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.run("", "nothing was stopped")
		f.declinePlan(lost)
		f.run("", "autoscaler can remove.*holdfast: found no usable data.*The nodes are stopped: repeat")
	})
	withLostMachines(t, func(f *fake) {
		f.at("Is all", func() { f.scale(0) })
		f.run(lost, "holdfast: something else has changed.*The nodes are stopped")
	})
}

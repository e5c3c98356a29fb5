package podrecovery

import (
	"strings"
	"testing"
	"time"
)

const listsVolumes = "may be intact:\n +h-1: pv-data-h-1\n +h-2: pv-data-h-2\n.*node.kubernetes.io/out-of-service"

func TestUnexaminedVolumesAreListed(t *testing.T) {
	runVariants(t, map[string]variant{
		"no names": {"", listsVolumes + ".*--lost h-1,h-2\n", unchanged},
		"named":    {lost + " --yes", listsVolumes + ".*scaling h to 0.*" + recovered, unchanged},
		"reverted": {"--lost h-1 --reverted h-2", "may be intact:\n +h-1: pv-data-h-1\nA network", unchanged},
		"no claim": {lost, "may be intact:\n +h-1: pv-data-h-1\nA network", func(f *fake) { f.setAside("h-2") }},
	}, unchanged)

	simulate(t, 3, func(f *fake) {
		f.setMachine("m2", "Unknown")
		if out := f.run("", "is the leader"); strings.Contains(out, "may be intact") {
			f.Errorf("a cluster with a leader has no volume examined:\n%s", out)
		}
	})
}

// noMount leaves every volume intact on a lost machine, and one empty machine.
func noMount(f *fake) {
	f.setMachine("m0", "Unknown")
	f.setMachine("m9", "True")
}

func TestUnexaminedIsNotLost(t *testing.T) {
	for _, earlier := range []func(*fake){unchanged, recoverAlone} {
		for _, flags := range []string{"", lost, "--lost h-0,h-1,h-2 --yes"} {
			withLostMachines(t, func(f *fake) {
				earlier(f)
				noMount(f)
				out := f.run(flags, "found no survivor.* h-0.*Volumes that may still exist[^\n]*\nexit 78$")
				if strings.Contains(out, "--lost") || strings.Contains(out, "--from-backup") {
					f.Errorf("the refusal proposes a flag:\n%s", out)
				}
				checkNothingChanged(f)
			})
		}
	}

	runVariants(t, map[string]variant{
		"backup":       {"--from-backup b.tar --lost h-1", "no usable data for h-0 h-2.*--lost h-0,h-1,h-2\n", noMount},
		"no claims":    {"--lost h-0,h-1,h-2 --replicas 3", "no node has usable data.*--from-backup", noVolume(unchanged)},
		"all reverted": {"--reverted h-0,h-1,h-2", "no node has usable data.*--from-backup", unchanged},
	}, checkNothingChanged)
}

func TestOnlyAWorkerCanSummonAMachine(t *testing.T) {
	// All volumes are in zones without a machine.
	withoutMachines := func(f *fake) {
		clear(f.machines)
		for _, id := range []string{"h-0", "h-1", "h-2"} {
			delete(f.pods, id)
		}
	}
	stopped := func(f *fake) {
		withoutMachines(f)
		f.scale(0)
	}
	autoscaled := func(f *fake) {
		stopped(f)
		f.nextMachine = "m0"
	}

	for name, c := range map[string]struct {
		variant
		wait time.Duration
	}{
		"autoscaler":       {variant{"--replicas 3", "h-0: stopped, cluster ID old", autoscaled}, autoscalerDelay},
		"no autoscaler":    {variant{"--replicas 3", "found no survivor", stopped}, mountTimeout},
		"all named":        {variant{"--replicas 3 --lost h-0,h-1,h-2", "found no survivor", stopped}, 0},
		"pods are pending": {variant{"", "found no survivor", withoutMachines}, 0},
		"a volume is there": {variant{"--replicas 3", "h-0: stopped, cluster ID old", func(f *fake) {
			stopped(f)
			f.setMachine("m0", "True")
		}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withLostMachines(t, func(f *fake) {
				c.change(f)
				start := time.Now()
				f.run(c.flags, c.want)
				if waited := time.Since(start); waited < c.wait || waited > c.wait+5*time.Second {
					f.Errorf("waited for %v, want %v", waited, c.wait)
				}
				f.checkNoIdlePods()
			})
		})
	}
}

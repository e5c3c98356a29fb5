package podrecovery

import (
	"os"
	"regexp"
	"testing"
	"time"
)

const (
	fromBackup = "--lost h-0,h-1,h-2 --from-backup b.tar"
	fromZero   = fromBackup + " --replicas 3"
	noBackup   = "--lost h-0,h-1,h-2 --empty --replicas 3"
)

// noVolume leaves one machine, and a stopped StatefulSet without claims. It then makes another change.
func noVolume(change func(*fake)) func(*fake) {
	return func(f *fake) {
		f.scale(0)
		f.setAside("h-0", "h-1", "h-2")
		change(f)
	}
}

func withSetting(name, value string) func(*fake) {
	return noVolume(func(f *fake) { f.node().Env = f.node().Env.with(name, value) })
}

func TestRebuildRefusals(t *testing.T) {
	runVariants(t, map[string]variant{
		"usable disk":                {fromBackup, "h-0 has cluster ID old", unchanged},
		"empty beside a disk":        {noBackup, "usable data, whose locks --empty would lose: h-0", unchanged},
		"empty with a backup":        {noBackup + " --backup b.tar", "name the backup in --from-backup.*exit 64$", unchanged},
		"empty and from a backup":    {fromZero + " --empty", "name the backup in --from-backup.*exit 64$", unchanged},
		"empty with an unknown name": {noBackup, "as plain values", withSetting("cluster-name", "$(NAMESPACE)")},
		"damaged":                    {fromBackup, "--from-backup: b.tar.*exit 64$", func(*fake) { _ = os.Truncate("b.tar", 1500) }},
		"unnamed":                    {"--from-backup b.tar --replicas 3", "--lost h-0,h-1,h-2", noVolume(unchanged)},
		"open ports":                 {fromZero, "could not start", noVolume(secured())},
		"other name":                 {fromZero, "is of cluster locks", withSetting("cluster-name", "other")},
		"unknown name":               {fromZero, "as plain values", withSetting("cluster-name", "$(NAMESPACE)")},
		"budget":                     {fromZero, "memory budget of 1B", withSetting("memory-budget", "1")},
		"memory limit":               {fromZero, "memory budget of 30B", noVolume(func(f *fake) { f.node().Resources.Limits["memory"] = "200" })},
		"limit in thousandths":       {fromZero, "memory budget of 30B", noVolume(func(f *fake) { f.node().Resources.Limits["memory"] = "200000m" })},
		"mistyped image":             {fromZero + " --image typo", "typo: ErrImagePull", noVolume(unchanged)},
		"no machine":                 {fromZero, "timed out.*fits no machine", noVolume(func(f *fake) { delete(f.machines, "m0") })},
		"every claim on a lost machine": {fromBackup, "--replicas=0.*pv-data-h-0.*Retain.*--force=true.*exit 78$", func(f *fake) {
			f.setMachine("m0", "Unknown")
			f.setMachine("m9", "True")
		}},
	}, checkNothingChanged)
}

func TestRebuilds(t *testing.T) {
	runVariants(t, map[string]variant{
		"new claim":               {fromZero, "creating the claim data-h-0.*" + recovered, noVolume(unchanged)},
		"no backup":               {noBackup, "every lock is lost.*pause +24h1m0s.*" + recovered, noVolume(unchanged)},
		"no backup, and reverted": {lost + " --reverted h-0 --empty --replicas 3", "every lock is lost.*" + recovered, func(f *fake) { f.scale(0) }},
		"empty volume":            {fromBackup, recovered, func(f *fake) { f.setAside("h-0") }},
		"reverted":                {lost + " --reverted h-0 --from-backup b.tar", recovered, unchanged},
		"budget in an argument": {fromZero, recovered, noVolume(func(f *fake) {
			f.node().Resources.Limits["memory"] = "200"
			f.node().Args = append(f.node().Args, "--memory-budget=1MiB")
		})},
		"unbound claim": {fromZero, recovered, noVolume(func(f *fake) {
			f.claims["data-h-0"] = claim{metadata: metadata{Name: "data-h-0"}}
		})},
	}, checkRecovered)
}

func TestRebuildContinues(t *testing.T) {
	for _, flags := range []string{fromZero, noBackup} {
		forEachInterruption(t, noVolume(unchanged), flags, func(f *fake) {
			f.run(flags, recovered)
			f.run(flags, "already.*"+recovered)
			f.checkNoIdlePods()
			checkRecovered(f)
		})
	}
}

func TestOldRevertDoesNotProlongThePause(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.run("--reverted h-1,h-2", recovered)
		time.Sleep(48 * time.Hour)
		noVolume(unchanged)(f)
		f.run(fromZero, `above 5m0s since the backup, "kubectl [^"]* pause 6m0s".*exit 0$`)
	})
}

func TestRepeatedRebuildWhileTheFounderReboots(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		noVolume(unchanged)(f)
		f.run(fromZero, recovered)
		f.setMachine("m0", "Unknown")
		f.setMachine("m1", "True")
		f.setAside("h-1", "h-2")
		f.settle()

		refusal := `disks of h-0, which.*--lost-dir (\S+) only.*\nexit 78$`
		dir := regexp.MustCompile(refusal).FindStringSubmatch(f.run(fromBackup, refusal))[1]
		checkNothingChanged(f)
		f.run(fromBackup+" --lost-dir "+dir, "voters: h-2\n")

		f.setMachine("m1", "Unknown")
		f.setMachine("m2", "True")
		f.run(fromBackup+" --lost-dir "+dir, "disks of h-0 h-2, which.*exit 78$")
		checkNothingChanged(f)
	})
}

// A volume that has lost its claim may still hold the last rebuild's locks.
func TestRepeatedRebuildWithoutClaims(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		noVolume(unchanged)(f)
		f.run(fromZero, recovered)
		noVolume(unchanged)(f)
		f.claims["data-h-1"] = claim{metadata: metadata{Name: "data-h-1"}}
		f.run(fromZero, "not mounted.*Add --lost-dir.*exit 78$")
		checkNothingChanged(f)
		f.run(fromZero+" --lost-dir "+f.set.settings().dataDir, recovered)
	})
}

func TestOnlyVolumesWithOldDataAreToBeSetAside(t *testing.T) {
	const none = `"Replace a lost node" in the manual.\n`
	runVariants(t, map[string]variant{
		"new claims": {fromZero, "voters: h-0 h-1 h-2\n.*" + none + "3. Take", noVolume((*fake).bootMachines)},
		"empty volumes": {fromBackup, "voters: h-0 h-1 h-2\n.*" + none + "3. Take", func(f *fake) {
			f.bootMachines()
			for _, d := range f.disks {
				clear(d.data)
			}
		}},
		"reverted": {lost + " --reverted h-0 --from-backup b.tar", none + " +h-0 has started on the volume [^\n]*\n3. Take", func(f *fake) {
			f.setAside("h-1", "h-2")
			f.bootMachines()
		}},
	}, checkRecovered)
}

package podrecovery

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

const (
	lost      = "--lost h-1,h-2"
	recovered = "ready voters: h-0.*exit 0$"
)

// withLostMachines runs a test on three nodes, of which only h-0 has a machine.
func withLostMachines(t *testing.T, test func(*fake)) {
	simulate(t, 3, func(f *fake) {
		f.setMachine("m1", "Unknown")
		f.setMachine("m2", "Unknown")
		test(f)
	})
}

func (f *fake) bootMachines() {
	for name := range f.machines {
		f.setMachine(name, "True")
	}
}

// at makes something happen while the operator reads a question.
func (f *fake) at(question string, event func()) {
	f.onAsk = func(asked string) error {
		if strings.HasPrefix(asked, question) {
			event()
		}
		return nil
	}
}

// declinePlan leaves the nodes stopped.
func (f *fake) declinePlan(flags string) {
	f.Helper()
	f.onAsk = func(question string) error {
		if strings.HasPrefix(question, "Recover?") {
			return recovery.Refusal("declined")
		}
		return nil
	}
	f.run(flags, "declined.*exit 78$")
	f.at("", func() {})
}

func (f *fake) checkNoIdlePods() {
	f.Helper()
	for _, p := range f.pods {
		if !isNode(p) {
			f.Errorf("%s is left", p.Name)
		}
	}
}

type variant struct {
	flags, want string
	change      func(*fake)
}

func unchanged(*fake) {}

// secured replaces --insecure with these settings.
func secured(settings ...string) func(*fake) {
	return func(f *fake) {
		f.node().Env = f.node().Env.with("insecure", "")
		for _, setting := range settings {
			f.node().Env = f.node().Env.with(setting, "/file")
		}
	}
}

func runVariants(t *testing.T, variants map[string]variant, check func(*fake)) {
	for name, v := range variants {
		t.Run(name, func(t *testing.T) {
			withLostMachines(t, func(f *fake) {
				v.change(f)
				f.run(v.flags, v.want)
				f.checkNoIdlePods()
				check(f)
			})
		})
	}
}

func checkNothingChanged(f *fake) {
	isLasting := func(change string) bool { return !strings.Contains(change, workerRole) }
	if slices.ContainsFunc(f.changes, isLasting) {
		f.Errorf("refused after %q", f.changes)
	}
}

func TestUsage(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.runLine("ns/h "+lost, "--context is required.*exit 64$")
		f.runLine("h --context c", "not NAMESPACE/STATEFULSET.*exit 64$")
		f.runLine("ns/typo --context c", "get statefulsets -A.*exit 78$")
		f.run("--image new", "needs --from-backup.*exit 64$")
		f.run("--lost-dir /x", "needs --from-backup.*exit 64$")
		f.run("--lost h-1 h-2", "with commas.*exit 64$")
	})
}

func TestHealthyClusterIsLeftAlone(t *testing.T) {
	simulate(t, 3, func(f *fake) {
		f.run(lost+" --yes", "is the leader.*exit 78$")
		f.run(fromBackup+" --yes", "is the leader.*exit 78$")
		f.run("--give-up", "nothing to give up")
		if files, _ := filepath.Glob("rescue*"); f.created > 0 || f.set.Generation > 1 || len(files) > 0 {
			f.Errorf("created %d pods, generation %d and the files %v", f.created, f.set.Generation, files)
		}
	})
}

func TestRefusalsBeforeAnyChange(t *testing.T) {
	runVariants(t, map[string]variant{
		"no names":     {"", "m1 is NotReady.*--lost h-1,h-2\nexit 78$", unchanged},
		"wrong names":  {"--lost h-0,h-1", "--lost h-1,h-2\n", unchanged},
		"unknown name": {"--lost h-1,h-3", "any of h-0, h-1, h-2\nexit 64$", unchanged},
		"wrong size":   {lost + " --replicas 5", "leave --replicas out", unchanged},
		"crash loop": {lost, "a quorum still has its data.*Fix a broken pod", func(f *fake) {
			f.bootMachines()
			f.crashing = []string{"h-1", "h-2"}
		}},
		"partition":         {lost, "partition to 0", func(f *fake) { f.set.Spec.UpdateStrategy.RollingUpdate.Partition = 1 }},
		"claims deleted":    {lost, "whenScaled to Retain", func(f *fake) { f.set.Spec.Retention.WhenScaled = "Delete" }},
		"ordinals":          {lost, "remove spec.ordinals", func(f *fake) { f.set.Spec.Ordinals.Start = 1 }},
		"ordered":           {lost, "Parallel", func(f *fake) { f.set.Spec.PodManagementPolicy = "OrderedReady" }},
		"no claims":         {lost, "volumeClaimTemplates", func(f *fake) { f.set.Spec.VolumeClaimTemplates = nil }},
		"another program":   {lost, "no container named", func(f *fake) { f.node().Name = "postgres" }},
		"rights":            {lost, "denies: delete pods\\. .*ask an administrator\n", func(f *fake) { f.denied = "delete pods" }},
		"no right to Nodes": {lost, "denies: list nodes.*Recover a directory by hand", func(f *fake) { f.denied = "list nodes --all-namespaces" }},
		"open ports":        {lost, "h-0 could not start .*client port.*peer port.*HOLDFAST_INSECURE.*exit 78$", secured()},
		"open peer port":    {lost, ": the peer port", secured("access-file")},
		"missing image":     {lost, "ErrImagePull", func(f *fake) { f.node().Image = "typo" }},
		"args":              {lost, "args could set join-only", func(f *fake) { f.node().Args = []string{"serve", "--join_only=false"} }},
		"wrapper":           {lost, "command could set", func(f *fake) { f.node().Command = []string{"sh", "-c", "start"} }},
		"envFrom":           {lost, "envFrom could set data-dir", func(f *fake) { f.node().EnvFrom = []struct{ Prefix string }{{}} }},
		"reference":         {lost, "reference in HOLDFAST_DATA_DIR", func(f *fake) { f.node().Env = f.node().Env.with(dataDirSetting, "/$(DIR)") }},
		"bad setting":       {lost, "HOLDFAST_MAX_LEASE", func(f *fake) { f.node().Env = f.node().Env.with("max-lease", "long") }},
		"other directory":   {lost, "h-0 runs from", func(f *fake) { f.node().Env = f.node().Env.with(dataDirSetting, imageDataDir+"/x") }},
		"cordoned":          {lost, "uncordon m0", func(f *fake) { f.cordon("m0") }},
		"drained": {lost, "uncordon m0", func(f *fake) {
			f.cordon("m0")
			delete(f.pods, "h-0")
		}},
		"survivor's claim is terminating": {lost, "saved rescue.*could erase their volumes.*Retain", func(f *fake) {
			c := f.claims["data-h-0"]
			c.DeletionTimestamp = "now"
			f.claims[c.Name] = c
		}},
		"all claims are terminating": {"", "patch pv pv-data-h-0 pv-data-h-1 pv-data-h-2 .*Retain", func(f *fake) {
			f.bootMachines()
			f.hung = []string{"h-0", "h-1", "h-2"}
			for name, c := range f.claims {
				c.DeletionTimestamp = "now"
				f.claims[name] = c
			}
		}},
		"hung": {lost, "status is unknown.*--replicas=0", func(f *fake) { f.hung = []string{"h-0"} }},
		"locked": {lost, "h-1: a process is using its data", func(f *fake) {
			f.setMachine("m1", "True")
			f.crashing = []string{"h-1"}
			f.disk("h-1").isLocked = true
		}},
		"no record":           {lost, "add --replicas", func(f *fake) { f.scale(0) }},
		"too few replicas":    {"--lost h-1 --replicas 2", "h-2 is a voter.*raise --replicas", func(f *fake) { f.scale(0) }},
		"no rescue, no human": {lost + " --yes", "saved no backup of h-0.*leave --yes out", func(f *fake) { f.cannotForward = true }},
		"majority returns":    {lost, "Is all that so.*is the leader", func(f *fake) { f.at("Is all", f.bootMachines) }},
		"reconciler":          {lost, "something else has changed", func(f *fake) { f.at("Is all", func() { f.scale(3) }) }},
	}, checkNothingChanged)
}

func TestRecoveries(t *testing.T) {
	runVariants(t, map[string]variant{
		"lost machines": {lost, `saved rescue-h-1/.*m1 \(h-1\), m2 \(h-2\). NotReady does not mean off.*suspended.*` +
			"exec h-0 -c holdfast -- /holdfast locks --prefix.*JOIN_ONLY.*after HOLDFAST_INSECURE.*patch pv pv-data-h-1.*patch pv pv-data-h-2.*exit 0$", unchanged},
		"deleted machines": {lost, recovered, func(f *fake) { delete(f.machines, "m1") }},
		"replaced claims":  {lost, recovered, func(f *fake) { f.setAside("h-1", "h-2") }},
		"empty volumes": {lost, "voters: h-0 h-1 h-2\n", func(f *fake) {
			f.setAside("h-1", "h-2")
			f.bootMachines()
		}},
		"one machine for all": {lost, "voters: h-0 h-1 h-2\n", func(f *fake) {
			f.set.Spec.Template.Spec.Affinity.Anti.Required[0].Selector.MatchLabels["app"] = "database"
			f.setAside("h-1", "h-2")
		}},
		"broken disk": {lost, "h-1: ContainerCreating.*patch pv pv-data-h-1.*exit 0$", func(f *fake) {
			f.setMachine("m1", "True")
			f.disk("h-1").isBroken = true
		}},
		"stopped by hand":  {lost + " --replicas 3", recovered, func(f *fake) { f.scale(0) }},
		"without a rescue": {lost, "Go on without a backup.*" + recovered, func(f *fake) { f.cannotForward = true }},
		"quota":            {lost, recovered, func(f *fake) { f.maxPods = 3 }},
		"mutual TLS":       {lost, recovered, secured("client-tls-ca", "peer-tls-ca")},
		"insecure in args": {lost, recovered, func(f *fake) {
			secured()(f)
			f.node().Args = []string{"serve", "--insecure"}
		}},
		"harmless args":     {lost, recovered, func(f *fake) { f.node().Args = []string{"serve", "--log-level=$(LEVEL)"} }},
		"harmless envFrom":  {lost, recovered, func(f *fake) { f.node().EnvFrom = []struct{ Prefix string }{{"OTEL_"}} }},
		"chart's envFrom":   {lost, recovered, func(f *fake) { f.node().EnvFrom = []struct{ Prefix string }{{"HOLDFAST_JOIN_"}} }},
		"cordoned and lost": {lost, recovered, func(f *fake) { f.cordon("m1") }},
		"helm": {lost, "join-only: true\n\n.*upgrade locks .*join-only=true.*name=locks,status notin.*exit 0$", func(f *fake) {
			f.set.Labels = map[string]string{chartLabel: "holdfast-0.11.0"}
			f.set.Annotations = map[string]string{releaseAnnotation: "locks"}
		}},
		"rendered chart": {lost, "true\n\n +Apply or sync", func(f *fake) { f.set.Labels = map[string]string{chartLabel: "holdfast-0.10.0"} }},
	}, checkRecovered)
}

func checkRecovered(f *fake) {
	pause := f.pauseLeft(f.dataOf(f.pods["h-0"]))
	if len(f.formed) != 1 || pause < lease || f.set.recordedSize() != 0 {
		f.Errorf("clusters %q, a pause of %v, annotations %v and variables %v", f.formed, pause, f.set.Annotations, f.node().Env)
	}
}

func TestRefusalsAfterTheStop(t *testing.T) {
	runVariants(t, map[string]variant{
		"small quota": {lost, "Raise the quota", func(f *fake) { f.maxPods = 2 }},
		"slow API": {lost + " --yes", "a quorum still has its data", func(f *fake) {
			f.disk("h-1").machine = ""
			f.latency = 2 * lostMountTimeout
		}},
		"network volume":   {lost, "by force.*a quorum still has its data.*--give-up", func(f *fake) { f.disk("h-1").machine = "" }},
		"majority returns": {lost, "Plan:.*a quorum still has its data.*--give-up", func(f *fake) { f.at("Recover?", f.bootMachines) }},
	}, func(f *fake) {
		f.bootMachines()
		f.run("--give-up", "scaled h to 3.*anti-affinity, and delete the Pending pods.*exit 0$")
		f.settle()
		if len(f.formed) > 0 || !f.hasLeader(f.pods["h-1"]) {
			f.Errorf("the old cluster has no leader, or %q have formed", f.formed)
		}
	})
}

func TestOnlyNamedPodsAreForced(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.beforeChange = func(what string) {
			if what == "patch" {
				f.setMachine("m0", "Unknown")
			}
		}
		f.run(lost, "h-0 cannot be stopped")
	})
}

func TestEachPatchTestsTheGeneration(t *testing.T) {
	for failing := 1; failing <= 2; failing++ {
		withLostMachines(t, func(f *fake) {
			patches := 0
			f.beforeChange = func(what string) {
				if what == "patch" {
					patches++
				}
				if what == "patch" && patches == failing {
					f.set.Generation++
				}
			}
			f.run(lost, "something else has changed.*exit 78$")
			if f.set.settings().lineage() != "" {
				f.Error("the plan has started")
			}
			f.run(lost, recovered)
		})
	}
}

func TestRevertIsRemembered(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.declinePlan("--reverted h-1,h-2")
		f.run("--give-up", "h-1 would start with reverted data.*annotate statefulset/h holdfast/reverted-")
		f.bootMachines()
		f.run("", "marked as reverted.*longest lease +24h.*voters: h-0 h-1 h-2\n")

		// The record does not apply to the new directory.
		f.setMachine("m0", "Unknown")
		f.setMachine("m2", "Unknown")
		f.declinePlan("--lost h-0,h-2")
		f.run("--give-up", "recovered-from-h-0.*exit 0$")
		f.run("--lost h-0,h-2", `from-h-0-\w+/recovered-from-h-1.*pause +2[34]h\w+ from the start, because an earlier.*voters: h-1\n`)
	})
	withLostMachines(t, func(f *fake) {
		f.declinePlan("--reverted h-1,h-2")
		delete(f.set.Annotations, revertedAnnotation)
		f.run("--give-up", "exit 0$")
	})
}

func TestReconcilerStartsRevertedNodes(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.at("Recover?", func() { f.scale(3) })
		f.run("--reverted h-1,h-2", "something else has changed.*can grant held keys.*--replicas=0")
	})
}

// The refusal of a reverted majority says to scale to 0, and the leader outlives that for a moment.
func TestRevertedLeaderMayStillBeStopping(t *testing.T) {
	simulate(t, 3, func(f *fake) {
		f.run("--reverted h-1,h-2", "is the leader.*--replicas=0.*add --replicas 3")
		f.set.Spec.Replicas = 0
		f.run("--reverted h-1,h-2 --replicas 3", recovered)
	})
}

func TestFiveNodes(t *testing.T) {
	simulate(t, 5, func(f *fake) {
		for _, m := range []string{"m0", "m1", "m4"} {
			f.setMachine(m, "Unknown")
		}
		f.run("--lost h-0,h-1,h-4", "survivor +h-2.*voters: h-2 h-3\n")
	})
}

func TestCredentialsComeFromThePodsSecret(t *testing.T) {
	simulate(t, 1, func(f *fake) {
		s := newSite(f.Context(), f, f, options{})
		p := convert[pod](json.RawMessage(`{"spec": {
			"volumes": [{"name": "v", "secret": {"secretName": "ops", "items": [{"key": "key", "path": "file"}]}}],
			"containers": [{"name": "holdfast", "volumeMounts": [{"name": "v", "mountPath": "/ops"}]}]}}`))
		for file, want := range map[string]string{"/ops/file": "ops\n<nil>", "/ops/other": "no key other", "/opsfile": "not mounted"} {
			content, err := s.readMounted(p, file)
			if got := fmt.Sprint(string(content), err); !strings.Contains(got, want) {
				f.Errorf("%s: got %q, want %q", file, got, want)
			}
		}
	})
}

// With the node's own GOMEMLIMIT, a worker spends minutes collecting garbage beside a full table.
func TestWorkerHasTwiceTheNodesMemory(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.node().Env = append(f.node().Env, variable{Name: "GOMEMLIMIT", Value: "900MiB"})
		var worker container
		f.at("Recover?", func() { worker = f.idlePods(workerRole, "h-0")[0].container() })
		f.run(lost, recovered)
		if worker.Resources.Limits["memory"] != "2Gi" || worker.Env[0].Value != "1800MiB" {
			f.Errorf("the worker has %+v", worker)
		}
	})
}

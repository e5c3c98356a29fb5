package podrecovery

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

const (
	doNotDisrupt = "karpenter.sh/do-not-disrupt"
	safeToEvict  = "cluster-autoscaler.kubernetes.io/safe-to-evict"
)

// denying returns a change that adds a policy. Its denial has no wording that the command could recognize.
func denying(isDenied func(pod) bool) func(*fake) {
	return func(f *fake) {
		f.admit = func(p pod) error {
			if isDenied(p) {
				return errors.New("computer says no")
			}
			return nil
		}
	}
}

func requestsCPU(cpu string) func(pod) bool {
	return func(p pod) bool { return p.container().Resources.Requests["cpu"] == cpu }
}

func isPlaceholder(p pod) bool { return p.Labels[roleLabel(placeholderRole)] != "" }

func selecting(key, value string) labelSelector {
	return labelSelector{MatchLabels: map[string]string{key: value}}
}

// managed gives the nodes two more labels, of which a policy requires the first. An empty pod waits for the survivor's machine.
func managed(change func(*podSpec)) func(*fake) {
	return func(f *fake) {
		maps.Copy(f.set.Spec.Template.Labels, map[string]string{"team": "ops", "tier": "data"})
		change(&f.set.Spec.Template.Spec)
		denying(func(p pod) bool { return p.Labels["team"] == "" })(f)
		oneEmptyPod(f)
	}
}

// selectedByLabel gives the nodes a label by which a policy selects pods. The policy denies all but the nodes.
func selectedByLabel(f *fake) {
	f.set.Spec.Template.Labels["env"] = "prod"
	denying(func(p pod) bool { return p.Labels["env"] == "prod" })(f)
	oneEmptyPod(f)
}

// addQuota adds a limit range, and a quota for three more nodes. As in Kubernetes, they apply after the other policies.
func addQuota(f *fake) {
	admit := f.admit
	f.admit = func(p pod) error {
		if err := admit(p); err != nil {
			return err
		}
		gibibytes := map[string]int{"1Gi": 1, "2Gi": 2}
		used := gibibytes[p.container().Resources.Limits["memory"]]
		for _, other := range f.pods {
			if !isNode(other) {
				used += gibibytes[other.container().Resources.Limits["memory"]]
			}
		}
		if requestsCPU("0")(p) || used > 3 {
			return errors.New("exceeded quota")
		}
		return nil
	}
}

func TestPolicies(t *testing.T) {
	runVariants(t, map[string]variant{
		"required label": {lost, recovered, managed(func(*podSpec) {})},
		"own anti-affinity": {lost, recovered, managed(func(spec *podSpec) {
			spec.Affinity.Anti.Required = append(spec.Affinity.Anti.Required, affinityTerm{"host", selecting("tier", "data")})
		})},
		"own spread": {lost, recovered, managed(func(spec *podSpec) {
			spec.Spread = []spreadConstraint{{"DoNotSchedule", selecting("tier", "data")}, {"ScheduleAnyway", selecting("team", "ops")}}
		})},
		"limit range on a full machine": {lost, recovered, func(f *fake) {
			denying(requestsCPU("0"))(f)
			f.isFull = true
			oneEmptyPod(f)
		}},
		"limit range and a quota for three more nodes": {lost, recovered, addQuota},
		"only a node's requests":                       {lost, recovered, denying(func(p pod) bool { return !requestsCPU("1")(p) })},
		"lost answers":                                 {lost, recovered, func(f *fake) { f.losesAnswer = requestsCPU("0") }},
		"policy by label":                              {lost, recovered, selectedByLabel},
		"forbidden annotation": {lost, recovered, func(f *fake) {
			denying(func(p pod) bool { return p.Annotations[doNotDisrupt] != "" })(f)
			forbidLargePlaceholders(f)
		}},
		"policy by label, and a quota for three more nodes": {lost, recovered, func(f *fake) {
			selectedByLabel(f)
			addQuota(f)
		}},
		"required label, and a quota for three more nodes": {lost, recovered, func(f *fake) {
			managed(func(*podSpec) {})(f)
			f.bootMachines()
			f.crashing = []string{"h-1", "h-2"}
			f.disk("h-1").data = map[recovery.Lineage]recovery.Data{}
			f.settle()
			f.at("Recover?", func() { f.crashing = nil })
			addQuota(f)
		}},
		"policy by label in a rebuild": {fromZero, recovered, noVolume(selectedByLabel)},
	}, checkRecovered)

	runVariants(t, map[string]variant{
		"no pod at all": {lost, "computer says no", denying(func(pod) bool { return true })},
		"quota behind a required label": {lost, "exceeded quota; without the nodes' labels: computer says no. Raise the quota", func(f *fake) {
			managed(func(*podSpec) {})(f)
			admit := f.admit
			f.admit = func(p pod) error { return cmp.Or(admit(p), errors.New("exceeded quota")) }
		}},
		"quota behind a policy by label": {lost, "computer says no; without the nodes' labels: exceeded quota. Raise the quota", func(f *fake) {
			selectedByLabel(f)
			admit := f.admit
			f.admit = func(p pod) error { return cmp.Or(admit(p), errors.New("exceeded quota")) }
		}},
		"no answer at all": {lost, "i/o timeout", func(f *fake) { f.losesAnswer = func(pod) bool { return true } }},
	}, checkNothingChanged)
}

// A worker that is left would keep a network volume attached, and count toward a quota.
func TestNoWorkerOutlivesTheStart(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.losesAnswer = requestsCPU("0")
		f.beforeChange = func(what string) {
			if workers := f.idlePods(workerRole, "h-0"); what == "patch" && f.set.isStopped() && len(workers) > 0 {
				f.Errorf("%d workers are left", len(workers))
			}
		}
		f.run(lost, recovered)
	})
}

func TestAttemptsToCreateAWorker(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.set.Spec.Template.Annotations = map[string]string{safeToEvict: "true", "mesh": "off"}
		got := ""
		denying(func(p pod) bool {
			got += fmt.Sprintln(p.container().Resources, p.Annotations)
			return true
		})(f)
		f.run(lost, "computer says no")

		want := "{map[cpu:0 memory:0] map[memory:2Gi]} map[" + doNotDisrupt + ":true mesh:off]\n" +
			"{map[cpu:100m memory:128Mi] map[memory:2Gi]} map[" + doNotDisrupt + ":true mesh:off]\n" +
			"{map[cpu:1] map[memory:1Gi]} map[" + safeToEvict + ":true mesh:off]\n"
		if got != want {
			f.Errorf("got:\n%swant:\n%s", got, want)
		}
	})
}

// The second round must repeat the first, whose last attempt has changed the pod.
func TestAttemptsWithoutInheritedLabels(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.set.Spec.Template.Labels["env"] = "prod"
		attempts := map[string][]string{}
		denying(func(p pod) bool {
			attempts[p.Labels["env"]] = append(attempts[p.Labels["env"]], fmt.Sprint(p.container().Resources, p.Annotations))
			return true
		})(f)
		f.run(lost, "h-0: computer says no[^:]*$") // only once
		if len(attempts[""]) != 3 || !slices.Equal(attempts[""], attempts["prod"]) {
			f.Errorf("the attempts are, by label: %q", attempts)
		}
	})
}

// Without its own label, a worker that tolerates the cordon would be replaced forever.
func TestOwnLabelsStay(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		selectedByLabel(f)
		f.setMachine("m9", "True")
		f.cordon("m9")
		f.run(lost, recovered)
		f.checkNoIdlePods()
		if f.created > 20 {
			f.Errorf("created %d pods", f.created)
		}
	})
	withLostMachines(t, func(f *fake) {
		selectedByLabel(f)
		f.cordon("m0")
		delete(f.pods, "h-0")
		f.run(lost, "uncordon m0")
	})
}

func TestIdleLabels(t *testing.T) {
	const name = "app.kubernetes.io/name"
	for selector, want := range map[string]string{
		`{"matchLabels": {"` + name + `": "holdfast", "team": "ops"}}`:                    "team tier",
		`{"matchLabels": {"team": "ops"}}`:                                                "tier",
		`{"matchLabels": {"team": "other"}}`:                                              "team tier",
		`{"matchLabels": {"team": "ops", "tier": "data"}}`:                                "",
		`{"matchExpressions": [{"key": "tier", "operator": "In", "values": ["data"]}]}`:   "team",
		`{"matchExpressions": [{"key": "tier", "operator": "Exists"}]}`:                   "team",
		`{"matchExpressions": [{"key": "tier", "operator": "NotIn", "values": ["web"]}]}`: "team tier",
	} {
		var set statefulSet
		set.Spec.Template.Labels = map[string]string{name: "holdfast", "team": "ops", "tier": "data"}
		set.Spec.Selector = convert[labelSelector](json.RawMessage(selector))

		labels := map[string]string{name: "holdfast-recovery", "holdfast/worker": "h-0"}
		for key := range strings.FieldsSeq(want) {
			labels[key] = set.Spec.Template.Labels[key]
		}
		if got := set.idleLabels(workerRole, "h-0"); !maps.Equal(got, labels) {
			t.Errorf("%s: got %v, want %v", selector, got, labels)
		}
	}
}

func tainted(f *fake) { f.taint("m0", "NoSchedule") }

func TestTaintOnTheFoundersMachine(t *testing.T) {
	const refusal = "m0 has the taint gpu=yes:NoSchedule.*exit 78$"
	runVariants(t, map[string]variant{
		"before the question": {lost, "saved rescue[^?]*nothing was stopped.*" + refusal, tainted},
		"during the question": {lost, refusal, func(f *fake) { f.at("Is all", func() { tainted(f) }) }},
		"rebuild": {lost + " --reverted h-0 --from-backup b.tar --yes", refusal, func(f *fake) {
			tainted(f)
			f.setMachine("m9", "True")
		}},
		"intact quorum": {lost, "a quorum still has its data", func(f *fake) {
			tainted(f)
			f.bootMachines()
			f.crashing = []string{"h-1", "h-2"}
		}},
	}, checkNothingChanged)
}

func TestHarmlessTaints(t *testing.T) {
	runVariants(t, map[string]variant{
		"preference": {lost, recovered, func(f *fake) { f.taint("m0", "PreferNoSchedule") }},
		"tolerated": {lost, recovered, func(f *fake) {
			tainted(f)
			f.set.Spec.Template.Spec.Tolerations = []toleration{{Key: "gpu", Value: "yes"}}
		}},
		"tolerated by admission": {lost, recovered, func(f *fake) {
			f.taint("m0", "NoExecute")
			p := f.pods["h-0"]
			p.Spec.Tolerations = []toleration{{Operator: "Exists"}}
			f.pods["h-0"] = p
		}},
		"after the stop": {lost, "waiting for h-0.*" + recovered, func(f *fake) {
			f.at("Recover?", func() {
				tainted(f)
				time.AfterFunc(2*reportInterval, func() {
					f.mu.Lock()
					defer f.mu.Unlock()
					f.setMachine("m0", "True")
				})
			})
		}},
		"before a repeat": {lost, recovered, func(f *fake) {
			f.declinePlan(lost)
			f.taint("m0", "NoExecute") // the world ignores this effect
		}},
	}, checkRecovered)

	simulate(t, 5, func(f *fake) {
		for _, m := range []string{"m0", "m1", "m4"} {
			f.setMachine(m, "Unknown")
		}
		f.taint("m3", "NoSchedule")
		f.run("--lost h-0,h-1,h-4", "voters: h-2\n")
	})
	withLostMachines(t, func(f *fake) {
		recoverAll(f)
		f.taint("m0", "NoExecute")
		f.run("--no-pause", recovered)
	})
}

func TestTolerations(t *testing.T) {
	for o, tolerates := range map[toleration]bool{
		{Operator: "Exists"}:                                  true,
		{Key: "gpu", Operator: "Exists"}:                      true,
		{Key: "gpu", Operator: "Equal", Value: "yes"}:         true,
		{Key: "gpu", Value: "yes", Effect: "NoSchedule"}:      true,
		{Key: "gpu", Operator: "Gt", Value: "1"}:              true,
		{Key: "gpu"}:                                          false,
		{Key: "gpu", Operator: "Equal", Value: "no"}:          false,
		{Key: "other", Operator: "Exists"}:                    false,
		{Key: "gpu", Operator: "Exists", Effect: "NoExecute"}: false,
	} {
		if (taint{"gpu", "yes", "NoSchedule"}).keepsOff([]toleration{o}) == tolerates {
			t.Errorf("%+v: want tolerates = %v", o, tolerates)
		}
	}
}

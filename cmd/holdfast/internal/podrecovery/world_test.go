package podrecovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const (
	lease           = 5 * time.Minute
	autoscalerDelay = 90 * time.Second
)

// disk is a volume.
type disk struct {
	machine  string // empty for a network volume
	isBroken bool   // it does not mount
	isLocked bool   // by a process that Kubernetes does not know
	data     map[recovery.Lineage]recovery.Data
}

// world simulates Kubernetes' controller, scheduler and kubelets, and the nodes. The StatefulSet is ns/h, and pod h-N
// begins on machine mN.
type world struct {
	inventory
	disks     map[string]*disk // by claim
	stopsAt   map[string]time.Time
	formed    []recovery.Lineage   // the recovered clusters that have had a leader
	pauseEnds map[string]time.Time // by cluster ID; for simplicity, a pause also runs down without a leader

	crashing    []string // pods
	isFull      bool     // a machine has room for one pod that requests as much as a node
	uncreatable string   // a pod that a quota denies to the controller

	// An autoscaler adds this machine once a pod has been unschedulable for autoscalerDelay.
	nextMachine        string
	unschedulableSince map[string]time.Time
}

const setJSON = `{
	"metadata": {"name": "h", "uid": "1", "generation": 1},
	"spec": {
		"podManagementPolicy": "Parallel",
		"selector": {"matchLabels": {"app": "h"}},
		"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {}}],
		"template": {"metadata": {"labels": {"app": "h"}}, "spec": {
			"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [
				{"topologyKey": "host", "labelSelector": {"matchLabels": {"app": "h"}}}]}},
			"containers": [{"name": "mesh"}, {
				"name": "holdfast", "image": "new",
				"resources": {"requests": {"cpu": "1"}, "limits": {"memory": "1Gi"}},
				"volumeMounts": [{"name": "data", "mountPath": "/var/lib/holdfast"}],
				"env": [
					{"name": "HOLDFAST_CLUSTER_NAME", "value": "locks"},
					{"name": "HOLDFAST_INSECURE", "value": "true"},
					{"name": "HOLDFAST_KEEP_QUORUM", "value": "true"},
					{"name": "HOLDFAST_PEERS", "value": "h-0=h-0:7421,h-1=h-1:7421,h-2=h-2:7421"}]}]}}}}`

// convert makes a deep copy through JSON.
func convert[T any](from any) (to T) {
	text, err := json.Marshal(from)
	if err := errors.Join(err, json.Unmarshal(text, &to)); err != nil {
		panic(err)
	}
	return to
}

// newWorld returns a healthy cluster, in which h-0 has the newest log.
func newWorld(size int) *world {
	w := &world{disks: map[string]*disk{}, stopsAt: map[string]time.Time{}, unschedulableSince: map[string]time.Time{}}
	w.inventory = inventory{convert[statefulSet](json.RawMessage(setJSON)), map[string]pod{}, map[string]claim{}, map[string]machine{}}
	w.pauseEnds = map[string]time.Time{}
	w.set.Spec.Replicas = size

	voters := map[string]string{}
	for i := range size {
		id := fmt.Sprint("h-", i)
		voters[id] = id
		w.setMachine(fmt.Sprint("m", i), "True")
		w.bind("data-"+id, fmt.Sprint("m", i))
		w.disk(id).data[""] = recovery.Data{
			Incarnation: id, ClusterID: "old", Voters: voters, Term: 2, Index: uint64(100 - i), LastWrite: time.Now(), LongestLease: lease,
		}
	}
	w.step()
	return w
}

func (w *world) disk(id string) *disk { return w.disks["data-"+id] }
func (w *world) node() *container     { return &w.set.Spec.Template.Spec.Containers[1] }

func (w *world) bind(name, machine string) {
	w.claims[name] = claim{metadata{Name: name}, map[string]any{"volumeName": "pv-" + name}}
	w.disks[name] = &disk{machine: machine, data: map[recovery.Lineage]recovery.Data{}}
}

func (w *world) setMachine(name, ready string) {
	m := machine{metadata: metadata{Name: name}}
	m.Status.Conditions = conditions{{Type: "Ready", Status: ready}}
	w.machines[name] = m
}

func (w *world) cordon(name string) {
	m := w.machines[name]
	m.Spec.Unschedulable = true
	w.machines[name] = m
}

func (w *world) taint(name, effect string) {
	m := w.machines[name]
	m.Spec.Taints = []taint{{"gpu", "yes", effect}}
	w.machines[name] = m
}

// setAside removes the pods with their claims.
func (w *world) setAside(ids ...string) {
	for _, id := range ids {
		delete(w.claims, "data-"+id)
		delete(w.disks, "data-"+id)
		delete(w.pods, id)
	}
}

func (w *world) scale(replicas int) {
	w.set.Spec.Replicas = replicas
	w.set.Generation++
	w.settle()
}

func (w *world) settle() {
	for range 10 {
		w.step()
		time.Sleep(time.Second)
	}
}

func isNode(p pod) bool { return p.Labels["app"] == "h" }

func claimNameOf(p pod) string {
	switch {
	case isNode(p):
		return "data-" + p.Name
	case len(p.Spec.Volumes) > 0:
		return p.Spec.Volumes[0].Claim.Name
	}
	return ""
}

func (w *world) terminate(name string) {
	if p := w.pods[name]; p.exists() && !p.isTerminating() {
		p.DeletionTimestamp = "now"
		w.pods[name] = p
		w.stopsAt[name] = time.Now().Add(time.Second)
	}
}

func (w *world) step() {
	maps.DeleteFunc(w.pods, func(name string, p pod) bool {
		return p.isTerminating() && !w.isOnLostMachine(p) && !time.Now().Before(w.stopsAt[name])
	})
	w.control()
	w.autoscale()

	// The highest ordinal comes first, so that an empty pod takes the survivor's machine if it can.
	names := slices.Sorted(maps.Keys(w.pods))
	for _, name := range slices.Backward(names) {
		w.pods[name] = w.start(w.schedule(w.pods[name]))
	}
	for _, name := range names {
		if p := w.pods[name]; isNode(p) && w.runs(p) {
			w.serve(p)
		}
	}
}

func (w *world) control() {
	w.set.Status.ObservedGeneration = w.set.Generation
	w.set.Status.Replicas = 0
	revision := fmt.Sprint(w.node().Env)
	isRolling := true
	for i := 4; i >= 0; i-- {
		id := fmt.Sprint("h-", i)
		p := w.pods[id]
		if p.exists() {
			w.set.Status.Replicas++
		}
		switch {
		case i >= w.set.Spec.Replicas:
			w.terminate(id)
			continue
		case id == w.uncreatable:
		case !p.exists():
			p = convert[pod](w.set.Spec.Template)
			p.Name = id
			p.Labels[podNameLabel] = id
			p.Labels["revision"] = revision
			w.pods[id] = p
		case isRolling && p.Labels["revision"] != revision:
			w.terminate(id)
		}
		isRolling = isRolling && p.Status.Conditions.isReady() && !w.pods[id].isTerminating()
	}
}

func (w *world) autoscale() {
	for name, p := range w.pods {
		since, isKnown := w.unschedulableSince[name]
		switch {
		case w.nextMachine == "" || !p.isUnschedulable():
		case !isKnown:
			w.unschedulableSince[name] = time.Now()
		case time.Since(since) >= autoscalerDelay:
			w.setMachine(w.nextMachine, "True")
		}
	}
}

// repels treats a strict spread constraint as anti-affinity, which it is while other machines are empty.
func repels(a, b pod) bool {
	spreads := func(c spreadConstraint) bool {
		return c.WhenUnsatisfiable == "DoNotSchedule" && c.Selector.matches(b.Labels)
	}
	return slices.ContainsFunc(a.Spec.Spread, spreads) ||
		slices.ContainsFunc(a.Spec.Affinity.Anti.Required, func(t affinityTerm) bool { return t.Selector.matches(b.Labels) })
}

func (w *world) fits(p pod, m machine) bool {
	for _, other := range w.pods {
		if other.Spec.NodeName == m.Name && !other.hasEnded() && (repels(p, other) || repels(other, p)) {
			return false
		}
	}
	for _, t := range m.Spec.Taints {
		if t.Effect == "NoSchedule" && len(p.Spec.Tolerations) == 0 {
			return false
		}
	}
	d := w.disks[claimNameOf(p)]
	hasVolume := d == nil || d.machine == "" || d.machine == m.Name
	return hasVolume && m.Status.Conditions.isReady() && (!m.Spec.Unschedulable || len(p.Spec.Tolerations) > 0)
}

func (w *world) schedule(p pod) pod {
	for _, name := range slices.Sorted(maps.Keys(w.machines)) {
		if p.Spec.NodeName == "" && !p.isTerminating() && w.fits(p, w.machines[name]) {
			p.Spec.NodeName = name
		}
	}
	if c := claimNameOf(p); c != "" && p.Spec.NodeName != "" && w.disks[c] == nil {
		w.bind(c, p.Spec.NodeName)
	}
	return p
}

func (w *world) start(p pod) pod {
	waiting := func(reason string) podStatus {
		return podStatus{Phase: "Pending", ContainerStatuses: []containerStatus{{containerName, containerState{Waiting: &stateDetail{Reason: reason}}}}}
	}
	d := w.disks[claimNameOf(p)]
	switch {
	case w.isOnLostMachine(p): // its status is stale
	case p.Spec.NodeName == "":
		p.Status = podStatus{Phase: "Pending", Conditions: conditions{{Type: "PodScheduled", Reason: "Unschedulable"}}}
	case w.isFull && !isNode(p) && p.container().Resources.Requests["cpu"] == w.node().Resources.Requests["cpu"]:
		p.Status = podStatus{Phase: "Failed", Message: "OutOfcpu"}
	case d != nil && d.isBroken:
		p.Status = waiting("ContainerCreating")
	case p.container().Image == "typo":
		p.Status = waiting("ErrImagePull")
	case slices.Contains(w.crashing, p.Name):
		p.Status = waiting("CrashLoopBackOff")
	default:
		p.Status = podStatus{Phase: "Running", ContainerStatuses: []containerStatus{{containerName, containerState{Running: &stateDetail{}}}}}
	}
	return p
}

// dataOf returns the data of a running node.
func (w *world) dataOf(p pod) recovery.Data {
	if !isNode(p) || !w.runs(p) {
		return recovery.Data{}
	}
	return w.disk(p.Name).data[lineageOf(p)]
}

// lineageOf reads only a pod's data directory. Parsing all settings at each step would take a third of the tests' time.
func lineageOf(p pod) recovery.Lineage {
	return nodeSettings{dataDir: path.Clean(p.container().Env.get(dataDirSetting).Value)}.lineage()
}

// serve lets a recovered node form its cluster, and an empty one join.
func (w *world) serve(p pod) {
	l := lineageOf(p)
	d := w.dataOf(p)
	if d.ClusterID == "" && len(d.Voters) == 1 {
		d.ClusterID = string(l)
		w.formed = append(w.formed, l)
		w.pauseEnds[d.ClusterID] = time.Now().Add(d.PauseLeft)
	}
	for _, other := range w.pods {
		if d.ClusterID == "" && w.hasLeader(other) {
			d = w.dataOf(other)
			d.Voters[p.Name] = p.Name + string(l) // the members share the map
		}
	}
	d.Incarnation = p.Name + string(l)
	w.disk(p.Name).data[l] = d

	if w.hasLeader(p) {
		p.Status.Conditions = conditions{{Type: "Ready", Status: "True"}}
		w.pods[p.Name] = p
	}
}

func (w *world) hasLeader(p pod) bool {
	d := w.dataOf(p)
	votes := 0
	for id := range d.Voters {
		if w.dataOf(w.pods[id]).ClusterID == d.ClusterID {
			votes++
		}
	}
	return d.ClusterID != "" && votes > len(d.Voters)/2
}

func (w *world) status(p pod) *adminapi.Status {
	d := w.dataOf(p)
	st := &adminapi.Status{Node: p.Name, Incarnation: d.Incarnation, ClusterID: d.ClusterID, Term: d.Term, LastIndex: d.Index, NotReady: "no leader"}
	for id, incarnation := range d.Voters {
		st.Members = append(st.Members, adminapi.Member{Node: id, Incarnation: incarnation, Voter: true})
	}
	if w.hasLeader(p) {
		st.Ready = true
		st.Leader.Node = p.Name
	}
	st.PauseLeftMS = w.pauseLeft(d).Milliseconds()
	return st
}

func (w *world) pauseLeft(d recovery.Data) time.Duration {
	if end, hasStarted := w.pauseEnds[d.ClusterID]; hasStarted {
		return max(time.Until(end), 0)
	}
	return d.PauseLeft
}

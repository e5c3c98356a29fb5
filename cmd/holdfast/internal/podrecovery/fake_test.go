package podrecovery

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// fake is the API of a world, and the operator. It fails the test if a request is unsafe.
type fake struct {
	*testing.T
	*world
	mu sync.Mutex

	denied        string
	admit         func(pod) error // a policy for the idle pods
	losesAnswer   func(pod) bool  // the pod is created, but kubectl fails
	breaksStream  bool            // "kubectl exec" exits with 0, and writes no directory
	maxPods       int             // a quota for the idle pods; 0 = none
	latency       time.Duration   // of each creation
	hung          []string        // pods
	cannotForward bool

	output       strings.Builder
	changes      []string
	created      int
	interrupt    func() // Ctrl-C
	killAfter    int    // the last change that takes effect; 0 = all do
	beforeChange func(what string)
	onAsk        func(question string) error
}

// simulate runs a test in virtual time, on a healthy cluster.
func simulate(t *testing.T, size int, test func(*fake)) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		f := &fake{T: t, world: newWorld(size), beforeChange: func(string) {}, onAsk: func(string) error { return nil }}
		f.admit = func(pod) error { return nil }
		f.losesAnswer = func(pod) bool { return false }
		if err := os.WriteFile("b.tar", newBackup(), 0o600); err != nil {
			t.Fatal(err)
		}
		test(f)
	})
}

// run checks that the output, followed by the error and the exit code, matches a pattern.
func (f *fake) run(flags, pattern string) string {
	f.Helper()
	return f.runLine("ns/h --context c "+flags, pattern)
}

func (f *fake) runLine(line, pattern string) string {
	f.Helper()
	f.output.Reset()
	f.changes = nil
	env := cli.New(nil, nil, &f.output, &f.output)
	cmd := newCommand(env, func(ctx context.Context, o options) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		f.interrupt = cancel
		s := newSite(ctx, f, f, o)
		s.dialAdmin = serveBackup
		return s.run()
	})
	root := cli.Assemble(env, &cobra.Command{SilenceErrors: true, SilenceUsage: true}, cmd)
	result := cli.Execute(f.Context(), env, root, strings.Fields("recover-pods "+line))

	out := fmt.Sprint(&f.output, "exit ", result.Code)
	if !regexp.MustCompile("(?s)" + pattern).MatchString(out) {
		f.Fatalf("want %q:\n%s", pattern, out)
	}
	if regexp.MustCompile(`ssh|cluster\.(sh|yaml)|%!`).MatchString(out) {
		f.Errorf("a message is malformed, or meant for hosts:\n%s", out)
	}
	if f.set.isStopped() && f.set.recordedSize() > 0 && !strings.Contains(out, "--give-up") {
		f.Errorf("the nodes are left stopped without advice:\n%s", out)
	}
	states := regexp.MustCompile(`nothing was stopped|stopped the nodes|(The|If the) nodes are stopped|have been started`)
	if len(states.FindAllString(out, -1)) > 1 {
		f.Errorf("the state of the nodes is stated more than once:\n%s", out)
	}
	warns := strings.Contains(out, "an autoscaler can remove")
	if f.killAfter == 0 && strings.Contains(out, "The nodes are stopped") != warns {
		f.Errorf("the warning of an autoscaler is missing, or wrong:\n%s", out)
	}
	return out
}

func (f *fake) Say(format string, args ...any) { fmt.Fprintf(&f.output, format+"\n", args...) }

func (f *fake) Confirm(question string) error {
	f.Say("%s", question)
	return f.onAsk(question)
}

var errKilled = errors.New("killed")

// call serves one request. A change has a description.
func (f *fake) call(change string, do func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	isKilled := func() bool { return f.killAfter > 0 && len(f.changes) >= f.killAfter }
	if isKilled() {
		return errKilled
	}
	if change != "" {
		f.beforeChange(change)
		f.changes = append(f.changes, change)
	}
	f.step()
	if err := do(); !isKilled() {
		return err
	}
	return errKilled
}

func (f *fake) statefulSet(_ context.Context, name string) (set statefulSet, err error) {
	err = f.call("", func() error {
		if name != f.set.Name {
			return errors.New("not found")
		}
		set = convert[statefulSet](f.set)
		return nil
	})
	return set, err
}

func (f *fake) inventory(context.Context) (inv inventory, err error) {
	err = f.call("", func() error {
		inv = inventory{pods: maps.Clone(f.pods), claims: maps.Clone(f.claims), machines: maps.Clone(f.machines)}
		return nil
	})
	return inv, err
}

func (f *fake) allows(_ context.Context, action string) (bool, error) { return action != f.denied, nil }

func (f *fake) secret(_ context.Context, name string) (map[string][]byte, error) {
	return map[string][]byte{"key": []byte(name + "\n")}, nil
}

func (f *fake) patch(_ context.Context, _ string, ops []patchOp) (set statefulSet, err error) {
	err = f.call("patch", func() error {
		set = convert[statefulSet](f.set)
		for _, op := range ops {
			key, isAnnotation := strings.CutPrefix(strings.ReplaceAll(op.Path, "~1", "/"), "/metadata/annotations/")
			switch {
			case op.Op == "test" && (op.Value == set.UID || op.Value == set.Generation):
			case op.Path == "/spec/replicas":
				set.Spec.Replicas = op.Value.(int)
			case op.Path == "/spec/template/spec/containers/1/env":
				set.Spec.Template.Spec.Containers[1].Env = op.Value.(environment)
			case op.Path == "/metadata/annotations":
				set.Annotations = map[string]string{}
			case isAnnotation && op.Op == "add":
				set.Annotations[key] = op.Value.(string)
			case isAnnotation && set.Annotations[key] != "":
				delete(set.Annotations, key)
			default:
				return errors.New("The request is invalid")
			}
		}
		if !reflect.DeepEqual(set.Spec, convert[statefulSet](f.set).Spec) {
			set.Generation++
		}
		if !set.settings().joinOnly {
			f.Error("empty nodes can form a cluster")
		}
		f.set = convert[statefulSet](set)
		return nil
	})
	return set, err
}

func (f *fake) create(_ context.Context, kind string, meta metadata, spec any) (metadata, error) {
	time.Sleep(f.latency)
	err := f.call("create "+meta.GenerateName+meta.Name, func() error {
		if kind != "Pod" {
			f.claims[meta.Name] = claim{metadata: meta}
			return nil
		}

		f.created++
		meta.Name = fmt.Sprint(meta.GenerateName, f.created)
		p := pod{metadata: meta, Spec: convert[podSpec](spec)}
		if f.maxPods > 0 && len(f.pods)-f.set.Status.Replicas >= f.maxPods {
			return errors.New("Error from server (Forbidden): exceeded quota")
		}
		if err := f.admit(p); err != nil {
			return err
		}
		if len(p.Spec.ReadinessGates) == 0 {
			f.Errorf("%s can become ready", p.Name)
		}
		if c := claimNameOf(p); isNode(p) || (c != "" && f.disks[c] == nil && !f.mayBind(c)) {
			f.Errorf("%s has the nodes' labels, or an unbound claim", p.Name)
		}
		f.pods[p.Name] = convert[pod](p)
		if f.losesAnswer(p) {
			return errors.New("i/o timeout")
		}
		return nil
	})
	if err != nil {
		return metadata{}, err
	}
	return meta, nil
}

// mayBind reports whether an unbound claim exists, and is the only way to a volume.
func (f *fake) mayBind(name string) bool {
	for _, d := range f.disks {
		if f.machines[d.machine].Status.Conditions.isReady() && !d.isBroken {
			return false
		}
	}
	return f.claims[name].Name != "" && f.set.isStopped()
}

func (f *fake) deletePod(_ context.Context, meta metadata, force bool) error {
	return f.call("delete "+cmp.Or(meta.GenerateName, meta.Name), func() error {
		p := f.pods[meta.Name]
		switch {
		case !maps.Equal(p.Labels, meta.Labels):
		case !force:
			f.terminate(p.Name)
		case isNode(p) && !f.isOnLostMachine(p):
			f.Errorf("deleted %s by force, whose machine runs", p.Name)
		default:
			delete(f.pods, p.Name)
		}
		return nil
	})
}

func (f *fake) deleteLabeled(_ context.Context, key, value string) error {
	return f.call("delete "+key+"="+value, func() error {
		maps.DeleteFunc(f.pods, func(_ string, p pod) bool { return p.Labels[key] == value })
		return nil
	})
}

func (f *fake) exec(_ context.Context, name string, _ io.Reader, args ...string) (out []byte, err error) {
	change := args[0]
	if change == "status" || change == "examine-host" {
		change = ""
	}
	err = f.call(change, func() (err error) {
		p := f.pods[name]
		switch {
		case !f.runs(p) || slices.Contains(f.hung, name):
			err = errors.New("no answer")
		case args[0] == "status":
			out, err = json.Marshal([]adminclient.NodeStatus{{Status: f.status(p)}})
		case args[0] == "pause":
			err = f.pause(p, args[1])
		case isNode(p):
			f.Errorf("ran %q in a node's container", args)
		case args[0] == "examine-host":
			out, err = json.Marshal(f.examine(p))
		case f.breaksStream:
		case args[0] == "rebuild-dir":
			err = f.recover(p, imageDataDir, args[1], args[len(args)-1])
		default:
			err = f.recover(p, args[1], args[2], args[len(args)-1])
		}
		return err
	})
	return out, err
}

func (f *fake) examine(worker pod) recovery.Host {
	d := cmp.Or(f.disks[claimNameOf(worker)], &disk{})
	report := recovery.Host{Clock: time.Now(), Data: maps.Clone(d.data)}
	node := f.pods[worker.Labels["holdfast/worker"]]
	for l, data := range report.Data {
		data.PauseLeft = f.pauseLeft(data)
		report.Data[l] = data
		if d.isLocked || (f.runs(node) && node.settings().lineage() == l) {
			report.Data[l] = recovery.Data{Incarnation: data.Incarnation, ClusterID: data.ClusterID, Problem: "it is in use by another process"}
		}
	}
	return report
}

func (f *fake) pause(p pod, length string) error {
	d, _ := time.ParseDuration(length) // 0 for "end"
	if !f.hasLeader(p) {
		return errors.New("no leader")
	}
	f.pauseEnds[f.dataOf(p).ClusterID] = time.Now().Add(d)
	return nil
}

func (f *fake) recover(worker pod, oldDir, newDir, pauseFlag string) error {
	pause, err := time.ParseDuration(strings.TrimPrefix(pauseFlag, "--pause="))
	if err != nil && pauseFlag != "--no-pause" {
		return err
	}
	id := worker.Labels["holdfast/worker"]
	data := f.disks[claimNameOf(worker)].data
	_, from := recovery.SplitDir(oldDir)
	_, to := recovery.SplitDir(newDir)
	if _, exists := data[to]; exists || f.set.Status.Replicas > 0 {
		return errors.New("it exists, or a node may run")
	}
	self := id + string(to)
	data[to] = recovery.Data{Incarnation: self, Voters: map[string]string{id: self}, Index: data[from].Index, LongestLease: lease, PauseLeft: pause}
	return nil
}

func (f *fake) forward(context.Context, string) (string, func(), error) {
	if f.cannotForward {
		return "", nil, errors.New("forbidden")
	}
	return "127.0.0.1:7422", func() {}, nil
}

// serveBackup returns a connection that answers one request with a backup.
func serveBackup(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		_, _ = http.ReadRequest(bufio.NewReader(server))
		fmt.Fprint(server, "HTTP/1.0 200 OK\r\n\r\n")
		_, _ = server.Write(newBackup())
	}()
	return client, nil
}

// newBackup returns a backup with one lock, of a cluster that no disk belongs to.
func newBackup() []byte {
	table := seeded.NewTable()
	for i, op := range []fsm.Op{
		{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "h-0"}},
		{Kind: fsm.KindGrant, Key: "k", Lease: lease},
	} {
		entry, _ := fsm.AppendEntry(nil, &fsm.Entry{Epoch: uint64(i), Ops: []fsm.Op{op}})
		table.Apply(uint64(i+1), entry)
	}
	var archive bytes.Buffer
	_ = backup.Write(&archive, backup.Manifest{Cluster: "locks", Node: "h-0", Taken: time.Now()}, table.Freeze())
	return archive.Bytes()
}

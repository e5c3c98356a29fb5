//go:build integration

package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// TestReleasedData opens the data directories and backups that testdata/upgrade/make.sh has written
// with released versions, and compares them with what those versions reported.
func TestReleasedData(t *testing.T) {
	t.Parallel()
	for _, r := range releases(t) {
		for _, store := range []string{"wal", "bolt"} {
			for name, test := range map[string]func(*fixture){
				"inspect": (*fixture).inspect, "serve": (*fixture).serve, "restore": (*fixture).restore, "recover": (*fixture).recover,
			} {
				t.Run(r.String()+"/"+store+"/"+name, func(t *testing.T) {
					t.Parallel()
					test(&fixture{t: t, from: r, dir: unpack(t, fmt.Sprintf("testdata/upgrade/%s-%s.tar.gz", r, store)), c: New(t, 1)})
				})
			}
		}
	}
}

// fixture is an unpacked archive, and a cluster of one node that has not been started.
type fixture struct {
	t    *testing.T
	from release
	dir  string
	c    *Cluster
}

func (f *fixture) inspect() {
	states, _ := filepath.Glob(f.path("n1/snapshots/*/state.bin"))
	if len(states) == 0 {
		f.t.Fatal("the fixture has no snapshot")
	}
	format := 1 + f.from.protocol // identities need format 2, and protocol 2 needs format 3
	if state, err := os.ReadFile(states[0]); err != nil || !bytes.HasPrefix(state, append([]byte("hfsnap\x00"), format)) {
		f.t.Fatalf("the snapshot is not of format %d: %.8q, %v", format, state, err)
	}
	if f.from.protocol >= wire.Version2 {
		f.inspectVersion2()
	}
	for report, args := range map[string][]string{
		"inspect.json": {"inspect", f.path("n1"), "--entries", "0", "-o", "json"},
		"backup.json":  {"snapshot", "inspect", f.path("backup.tar"), "-o", "json"},
	} {
		var got, want any
		f.decode(report, &want)
		if err := json.Unmarshal([]byte(f.c.operate(args...)), &got); err != nil {
			f.t.Fatal(err)
		}
		f.contains(report, got, want)
	}
}

// inspectVersion2 requires every extended kind of operation in the log, described for people.
func (f *fixture) inspectVersion2() {
	out := f.c.operate("inspect", f.path("n1"), "--entries", "0") + f.c.operate("snapshot", "inspect", f.path("backup.tar"))
	out = strings.Join(strings.Fields(out), " ")
	out = strings.ReplaceAll(out, "after 10799.999 s", "after 10800 s") // one fixture's delay is a millisecond short
	for _, want := range []string{
		"grant log/pool for 3600 s to ", ", limit 3, slot 2, value db-2:5432", ", shared, slot 1", "keep log/long for 7200 s",
		"release log/nightly after 10800 s", "release delayed", "break log/broken", "restored a backup", "longest lease 3h0m0s",
	} {
		if !strings.Contains(out, want) {
			f.t.Errorf("missing %q in: %s", want, out)
		}
	}
}

func (f *fixture) recover() {
	out := f.c.operate("recover", f.path("n1"), f.c.Nodes[0].Dir)
	if f.from.protocol >= wire.Version2 && !strings.Contains(out, "grant no new lock until 3h1m0s") {
		f.t.Errorf("recover does not name the longest lease:\n%s", out)
	}
	f.requireSecrets()
	f.c.Start()
	f.c.WaitReady()
	f.as("app", 0, "pause", "end")
	f.checkLocks()
	f.checkCompletedJobs()
}

func (f *fixture) serve() {
	node := f.c.Nodes[0]
	node.Dir = f.path("n1")
	f.requireSecrets()
	for start := range 2 { // the second start reads what this version has added
		node.Start()
		f.c.WaitReady()
		f.checkHistory()
		f.checkLocks()
		if start == 1 { // a job that is due replaces its marker
			f.checkCompletedJobs()
		}
		node.Stop()
	}
}

// checkHistory requires every ended grant that the release listed, if it kept a history.
func (f *fixture) checkHistory() {
	if _, err := os.Stat(f.path("history.json")); err != nil {
		return
	}
	var got, want struct{ Rows []any }
	f.decode("history.json", &want)
	if err := json.Unmarshal([]byte(f.as("app", 0, "history", "--all", "-o", "json")), &got); err != nil {
		f.t.Fatal(err)
	}
	added := len(got.Rows) - len(want.Rows) // the newest come first
	if added < 0 || len(want.Rows) == 0 {
		f.t.Fatalf("the history has %d rows, and the release listed %d", len(got.Rows), len(want.Rows))
	}
	f.contains("history", got.Rows[added:], want.Rows)
}

func (f *fixture) restore() {
	f.requireSecrets()
	f.c.Start()
	f.c.WaitReady()
	f.as("app", 0, "snapshot", "restore", "--no-pause", f.path("backup.tar"))
	f.c.WaitReady()
	f.checkLocks()
	f.checkCompletedJobs()
}

// checkLocks requires exactly the locks that the release listed, with most of their leases left. Each is
// renewable by its holder only, unless it was released.
func (f *fixture) checkLocks() {
	f.t.Helper()
	var want adminapi.LockList
	f.decode("locks.json", &want)
	var got adminapi.LockList
	if err := json.Unmarshal([]byte(f.as("app", 0, "locks", "-o", "json")), &got); err != nil { // values need the query right
		f.t.Fatal(err)
	}
	if len(got.Locks) != len(want.Locks) || len(want.Locks) == 0 {
		f.t.Fatalf("locks %+v, want %+v", got.Locks, want.Locks)
	}
	clients := map[string]*client.Client{}
	for _, who := range fixtureIdentities {
		clients[who] = f.open(who)
		defer clients[who].Close()
	}
	var highest uint64
	for i, w := range want.Locks {
		g := got.Locks[i]
		if f.from.protocol < wire.Version2 {
			w.Limit = 1 // the release has only exclusive locks, and no such field
		}
		if g.RemainingMS < w.RemainingMS-60_000 {
			f.t.Errorf("%s has %d ms left, want %d", g.Key, g.RemainingMS, w.RemainingMS)
		}
		g.AgeMS = w.AgeMS
		g.AgeExact = w.AgeExact
		if g.RemainingMS, g.Waiters = w.RemainingMS, w.Waiters; g != w {
			f.t.Errorf("lock %+v, want %+v", g, w)
		}
		keep := func(who string, want error) {
			_, err := clients[who].KeepToken(f.t.Context(), w.Key, f.number(w.Token), time.Duration(w.LeaseMS)*time.Millisecond)
			if !errors.Is(err, want) {
				f.t.Errorf("renewal of %+v by %s: %v, want %v", w, who, err, want)
			}
		}
		if w.Released {
			keep(w.HolderIdentity, client.ErrNotHeld)
		} else {
			keep("stranger", client.ErrRefused)
			keep(w.HolderIdentity, nil)
		}
		highest = max(highest, f.number(w.Token))
	}
	if next := f.number(f.as("app", 0, "lock", "next", "--", "sh", "-c", "echo $HOLDFAST_TOKEN")); next <= highest {
		f.t.Errorf("token %d after %d", next, highest)
	}
}

// checkCompletedJobs requires that "lock --once" understands the markers of the release, if it had that flag. The time
// since the fixture was written counts as an outage, so a job is due again unless its marker has no known age.
func (f *fixture) checkCompletedJobs() {
	f.t.Helper()
	if _, err := os.Stat(f.path("completed.json")); err != nil {
		return
	}
	var completed []string
	f.decode("completed.json", &completed)
	for _, job := range completed {
		var list adminapi.LockList
		err := json.Unmarshal([]byte(f.as("app", 0, "locks", "--prefix", job+jobs.MarkerSuffix, "-o", "json")), &list)
		if err != nil || len(list.Locks) != 1 {
			f.t.Fatalf("the markers of %s are %+v, %v", job, list.Locks, err)
		}
		marker := list.Locks[0]
		success, done := jobs.ParseMarker(marker.Value)
		age := success.Age(time.Duration(marker.AgeMS)*time.Millisecond, marker.AgeExact, time.Now())

		out := f.as("other", 0, "lock", job, "--once", "3h", "--", "echo", "ran")
		if isDue := age >= 3*time.Hour; !done || (out != "") != isDue {
			f.t.Errorf("%s, whose marker %q is %v old, has printed %q", job, marker.Value, age, out)
		}
	}
}

// fixtureIdentities are those of the fixtures' holders, and one more.
var fixtureIdentities = []string{"app", "other", "stranger"}

func (f *fixture) open(who string) *client.Client {
	f.t.Helper()
	secret, err := os.ReadFile(f.path(who + ".secret"))
	if err != nil {
		f.t.Fatal(err)
	}
	cl, err := client.Open(f.t.Context(), []string{f.c.Endpoints()}, client.WithSecret(strings.TrimSpace(string(secret))))
	if err != nil {
		f.t.Fatal(err)
	}
	return cl
}

// requireSecrets gives the node an access file with fixtureIdentities.
func (f *fixture) requireSecrets() {
	rules := "clients:\n"
	for _, who := range fixtureIdentities {
		p := f.c.CLI("secret")
		p.Wait(Patience)
		_, hash, _ := strings.Cut(p.Err.String(), "secrets: ")
		f.write(who+".secret", p.Out.String())
		rules += fmt.Sprintf("  %s: {secrets: %s, acquire: ['*'], admin: %t}\n", who, strings.TrimSpace(hash), who == "app")
	}
	f.write("access.yaml", rules)
	f.c.Flags = []string{"--access-file", f.path("access.yaml")}
}

// as runs a command as an identity, checks its exit code and returns its output.
func (f *fixture) as(who string, code int, args ...string) string {
	f.t.Helper()
	env := []string{
		"HOLDFAST_ENDPOINTS=" + f.c.Endpoints(), "HOLDFAST_ADMIN_ENDPOINTS=" + f.c.Nodes[0].Admin,
		"HOLDFAST_SECRET_FILE=" + f.path(who+".secret"),
	}
	p := StartProcess(f.t, env, Binary(f.t), args...)
	if got := p.Wait(Patience); got != code {
		f.t.Fatalf("holdfast %s as %s: exit code %d, want %d\n%s", strings.Join(args, " "), who, got, code, p.Err)
	}
	return p.Out.String()
}

// contains compares two JSON values. Objects in got may have additional fields.
func (f *fixture) contains(path string, got, want any) {
	f.t.Helper()
	switch want := want.(type) {
	case map[string]any:
		object, _ := got.(map[string]any)
		for key, value := range want {
			f.contains(path+"."+key, object[key], value)
		}
	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) {
			f.t.Fatalf("%s has %d elements, want %d", path, len(list), len(want))
		}
		for i, value := range want {
			f.contains(fmt.Sprintf("%s[%d]", path, i), list[i], value)
		}
	default:
		if got != want {
			f.t.Errorf("%s is %v, want %v", path, got, want)
		}
	}
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, name) }

func (f *fixture) write(name, text string) {
	f.t.Helper()
	if err := os.WriteFile(f.path(name), []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) decode(name string, into any) {
	f.t.Helper()
	raw, err := os.ReadFile(f.path(name))
	if err == nil {
		err = json.Unmarshal(raw, into)
	}
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) number(text string) uint64 {
	f.t.Helper()
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	if err != nil {
		f.t.Fatal(err)
	}
	return n
}

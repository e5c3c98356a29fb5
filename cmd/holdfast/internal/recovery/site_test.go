package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

const (
	base  = "/data"
	lease = 5 * time.Minute
)

var errInterrupted = errors.New("interrupted")

// failure is a way in which a change is interrupted.
type failure int

const (
	failsBefore failure = iota
	failsAfter          // it takes effect, but the answer is lost
	killed              // neither it nor any later change takes effect
)

type fakeHost struct {
	Host
	id   string
	from Lineage // of the running node
	skew time.Duration
	copy Comparison

	noSSH, noAdmin, oldRelease, filesMissing, ignoresPush, slowToJoin bool
}

// fakeSite simulates hosts, and fails the test if a step is unsafe.
type fakeSite struct {
	*testing.T
	hosts   []*fakeHost
	now     time.Time
	saved   Lineage // in cluster.yaml
	rescued []Backup

	output       strings.Builder
	changes      []string
	failAt       int // the change that is interrupted, counted from 1
	failure      failure
	beforeChange func()
	questions    int
	onAsk        func() error
	onSave       func()
	formed       map[string]Lineage   // recovered clusters by ID
	pauseEnds    map[string]time.Time // by cluster ID; for simplicity, a pause also runs down without a leader
	safeFrom     time.Time            // no node may start with a pause that ends earlier
}

// newSite returns a stopped cluster, in which n1 has the newest log.
func newSite(t *testing.T, size int) *fakeSite {
	s := &fakeSite{T: t, now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), formed: map[string]Lineage{}, pauseEnds: map[string]time.Time{}}
	voters := map[string]string{}
	for i := range size {
		id := fmt.Sprint("n", i+1)
		voters[id] = id
		d := Data{Incarnation: id, ClusterID: "old", Voters: voters, Term: 2, Index: uint64(100 - i), LastWrite: s.now, LongestLease: lease}
		s.hosts = append(s.hosts, &fakeHost{id: id, Host: Host{DataDir: base, MaxLease: 24 * time.Hour, Data: map[Lineage]Data{"": d}}})
	}
	return s
}

func (s *fakeSite) host(id string) *fakeHost { return s.hosts[id[1]-'1'] }

func (s *fakeSite) edit(id string, l Lineage, change func(*Data)) {
	d := s.host(id).Data[l]
	change(&d)
	s.host(id).Data[l] = d
}

func (s *fakeSite) wipe(ids ...string) {
	for _, id := range ids {
		s.host(id).Running = false
		clear(s.host(id).Data)
	}
}

func (s *fakeSite) turnOff(ids ...string) {
	for _, id := range ids {
		s.host(id).Running = false
		s.host(id).noSSH = true
	}
}

// boot starts nodes with their installed settings. A recovered one forms its cluster, and empty ones join that.
func (s *fakeSite) boot(ids ...string) {
	for _, id := range ids {
		h := s.host(id)
		h.noSSH = false
		if !h.Running {
			_, h.from = SplitDir(h.DataDir)
		}
		h.Running = true
		s.edit(id, h.from, func(d *Data) {
			d.Incarnation = id + string(h.from)
			if d.IsUnstarted() {
				d.ClusterID = d.Incarnation
				s.formed[d.ClusterID] = h.from
				s.pauseEnds[d.ClusterID] = s.now.Add(d.PauseLeft)
			}
			for _, other := range s.hosts {
				if !d.hasServed() && s.hasLeader(other) {
					*d = other.Data[other.from]
					d.Incarnation = id + string(h.from)
					d.Voters[id] = d.Incarnation // the members share the map
				}
			}
		})
	}
}

// votes reports whether the node runs as a voter.
func (h *fakeHost) votes() bool {
	d := h.Data[h.from]
	return h.Running && d.hasServed() && d.Voters[h.id] == d.Incarnation
}

func (s *fakeSite) hasLeader(h *fakeHost) bool {
	d := h.Data[h.from]
	votes := 0
	for _, other := range s.hosts {
		if other.votes() && other.Data[other.from].ClusterID == d.ClusterID {
			votes++
		}
	}
	return h.votes() && votes > len(d.Voters)/2
}

// run checks that the output, followed by the error or "OK", matches a pattern.
func (s *fakeSite) run(r Request, pattern string) error {
	s.Helper()
	s.output.Reset()
	s.changes = nil
	err := Run(OnHosts(s), r)
	result := "OK"
	if err != nil {
		result = err.Error()
	}
	if out := s.output.String() + result; !regexp.MustCompile("(?s)" + pattern).MatchString(out) {
		s.Fatalf("want %q:\n%s", pattern, out)
	}
	return err
}

func (s *fakeSite) change(what string, do func()) error {
	if s.beforeChange != nil {
		s.beforeChange()
	}
	s.changes = append(s.changes, what)
	if s.failAt == 0 || len(s.changes) < s.failAt {
		do()
		return nil
	}

	if s.failure == failsAfter {
		do()
	}
	if s.failure != killed {
		s.failAt = 0
	}
	return errInterrupted
}

func (s *fakeSite) Say(format string, args ...any)    { fmt.Fprintf(&s.output, format+"\n", args...) }
func (s *fakeSite) Rescue([]string) ([]Backup, error) { return s.rescued, nil }

func (s *fakeSite) Confirm(string) error {
	s.questions++
	if s.onAsk == nil {
		return nil
	}
	return s.onAsk()
}

func (s *fakeSite) Look() (nodes []Node) {
	for _, h := range s.hosts {
		n := Node{ID: h.id, DataDir: s.saved.In(base), MaxLease: h.MaxLease, Absent: h.noSSH, HostError: "no report"}
		report := h.Host
		report.Clock = s.now.Add(h.skew)
		report.Data = map[Lineage]Data{}
		for l, d := range h.Data {
			d.Voters = maps.Clone(d.Voters)
			if end, isRecovered := s.pauseEnds[d.ClusterID]; isRecovered {
				d.PauseLeft = timeLeft(end, s.now)
			}
			report.Data[l] = d
		}
		if d := h.Data[h.from]; h.Running {
			report.Data[h.from] = Data{Incarnation: d.Incarnation, ClusterID: d.ClusterID, Reverted: d.Reverted, Problem: "in use"}
		}
		if !h.noSSH && !h.oldRelease {
			n.Host = &report
			n.Copy = h.copy
		}
		if h.Running && !h.noAdmin {
			n.Status = s.status(h)
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func (s *fakeSite) status(h *fakeHost) *adminapi.Status {
	d := h.Data[h.from]
	st := &adminapi.Status{Incarnation: d.Incarnation, ClusterID: d.ClusterID, Term: d.Term, LastIndex: d.Index}
	st.PauseLeftMS = timeLeft(s.pauseEnds[d.ClusterID], s.now).Milliseconds()
	for id, incarnation := range d.Voters {
		st.Members = append(st.Members, adminapi.Member{Node: id, Incarnation: incarnation, Voter: true})
	}
	if s.hasLeader(h) {
		st.Leader.Node = h.id
	}
	if h.filesMissing {
		st.Problems = []problem.Problem{{Kind: problem.FilesMissing}}
	}
	return st
}

func (s *fakeSite) Stop(id string) error {
	if s.hasLeader(s.host(id)) {
		s.Errorf("stopped %s, which has a leader", id)
	}
	return s.change("stop "+id, func() { s.host(id).Running = false })
}

func (s *fakeSite) MarkReverted(id, dir string) error {
	_, l := SplitDir(dir)
	return s.change("mark "+id, func() { s.edit(id, l, func(d *Data) { d.Reverted = true }) })
}

func (s *fakeSite) Recover(id, oldDir, newDir string, flags ...string) error {
	pause, err := time.ParseDuration(strings.TrimPrefix(flags[0], "--pause="))
	if err != nil && flags[0] != "--no-pause" {
		return err
	}
	_, from := SplitDir(oldDir)
	_, to := SplitDir(newDir)
	data := s.host(id).Data
	return s.change("recover "+id, func() {
		if _, exists := data[to]; exists {
			return
		}
		self := id + string(to)
		data[to] = Data{Incarnation: self, Voters: map[string]string{id: self}, Index: data[from].Index, LongestLease: lease, PauseLeft: pause}
	})
}

func (s *fakeSite) Rebuild(id string, _ []byte, newDir string, flags ...string) error {
	return s.Recover(id, base, newDir, flags...)
}

func (s *fakeSite) Pause(members []string, d time.Duration) error {
	h := s.host(members[0])
	if !s.hasLeader(h) {
		return errors.New("no leader")
	}
	return s.change("pause", func() { s.pauseEnds[h.Data[h.from].ClusterID] = s.now.Add(d) })
}

// grantsFrom returns when the node would grant as the leader.
func (s *fakeSite) grantsFrom(h *fakeHost) time.Time {
	return later(s.now, s.pauseEnds[h.Data[h.from].ClusterID])
}

func (s *fakeSite) Save(l Lineage) error {
	if s.onSave != nil {
		s.onSave()
	}
	return s.change("save", func() { s.saved = l })
}

func (s *fakeSite) Push(id string) error {
	h := s.host(id)
	return s.change("push "+id, func() {
		h.DataDir = s.saved.In(base)
		h.JoinOnly = !h.ignoresPush
	})
}

func (s *fakeSite) Start(id string) error {
	h := s.host(id)
	return s.change("start "+id, func() {
		s.boot(id)
		grantsEarly := s.grantsFrom(h).Before(s.safeFrom)
		if grantsEarly || !h.JoinOnly || h.from != s.saved || !s.hasLeader(h) {
			s.Errorf("started %s without a leader, or with unsafe settings: %+v", id, h)
		}
	})
}

func (s *fakeSite) StartUnchanged(id string) error {
	return s.change("start unchanged "+id, func() { s.boot(id) })
}

func (s *fakeSite) Remove(id string, members []string, _ time.Duration) error {
	var refusal error
	err := s.change("remove "+id, func() {
		i := slices.IndexFunc(members, func(member string) bool { return s.hasLeader(s.host(member)) })
		if i < 0 {
			refusal = errors.New("no leader")
			return
		}
		member := s.host(members[i])
		voters := member.Data[member.from].Voters
		before := maps.Clone(voters)
		delete(voters, id)
		if !slices.ContainsFunc(s.hosts, s.hasLeader) {
			maps.Copy(voters, before)
			refusal = errors.New("would lose the quorum")
		}
	})
	return cmp.Or(err, refusal)
}

func (s *fakeSite) DisableUnlessRunning(id string) (runs bool, err error) {
	err = s.change("disable "+id, func() { runs = s.host(id).Running })
	return runs, err
}

func (s *fakeSite) AwaitJoin(id string) {
	if !s.host(id).slowToJoin {
		s.boot(id)
	}
}

package admin

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

const hostile = "<script>alert(1)</script>\"'&\u202e\x1b[2J"

func TestPageEscapesClientInput(t *testing.T) {
	s := newSite(t)
	s.apply(0, fsm.Op{Kind: fsm.KindGrant, Key: hostile, Owner: 1, Lease: 10 * time.Second, Label: hostile, Addr: "10.1.1.1:4"})
	s.clients.view = frontend.View{
		Hot:    []frontend.HotKey{{Key: hostile, Waiters: 3}},
		Lapsed: []frontend.Lapsed{{Grant: fsm.Grant{Key: hostile, Label: hostile, Token: 4}, At: time.Now()}},
	}
	s.node.roster = cluster.Roster{CommitIndex: 9, Members: []cluster.MemberState{
		{Member: cluster.Member{NodeID: "n1", Voter: true}, Problem: hostile},
	}}
	code, body, header := s.do(http.MethodGet, "/")
	body += s.get("/locks?prefix=%3Cscript%3E", http.StatusOK)
	if code != http.StatusOK || strings.Contains(body, "alert(1)</script>") || strings.ContainsAny(body, "\u202e\x1b") {
		t.Fatalf("%d %s", code, body)
	}
	if n := strings.Count(body, "&lt;script&gt;alert(1)"); n < 5 {
		t.Errorf("the hostile text is shown %d times:\n%s", n, body)
	}
	if n := strings.Count(body, "<script"); n != 2 {
		t.Errorf("%d scripts", n)
	}
	policy := header.Get("Content-Security-Policy")
	if !strings.Contains(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
		t.Errorf("policy %q", policy)
	}
	// The page must not contain anything that the policy would block.
	for _, bad := range []string{` style="`, "<style", "javascript:", "ZgotmplZ", "<no value>"} {
		if strings.Contains(body, bad) {
			t.Errorf("the page has %q", bad)
		}
	}
	for _, ref := range regexp.MustCompile(`(?:src|href)="(/[a-z]+\.[a-z]+)"`).FindAllStringSubmatch(body, -1) {
		s.get(ref[1], http.StatusOK)
	}
}

func TestPageWithoutALeader(t *testing.T) {
	s := newSite(t)
	s.node.status = cluster.Status{NodeID: "n3", Role: cluster.RoleForming, LastContact: -1, Waiting: "n1, n2"}
	if body := s.get("/", http.StatusOK); !strings.Contains(body, "No cluster yet") || !strings.Contains(body, "is waiting for n1, n2") {
		t.Fatal(body)
	}
}

func TestPageShowsAnOutageForADay(t *testing.T) {
	s := newSite(t)
	s.node.status.LastOutage = 11 * time.Second
	for ago, want := range map[time.Duration]bool{-time.Minute: true, 23 * time.Hour: true, 25 * time.Hour: false} {
		s.node.status.LastOutageEnd = time.Now().Add(-ago)
		if shown := strings.Contains(s.get("/", http.StatusOK), "held up for about 11s"); shown != want {
			t.Errorf("after %v, the outage is shown: %v", ago, shown)
		}
	}
}

// The locks after the previous page may have been released by the time the next page is requested.
func TestPageAfterTheLastLock(t *testing.T) {
	s := newSite(t)
	s.grant(0, "a", 10*time.Second)
	if body := s.get("/?after=a", http.StatusOK); !strings.Contains(body, "No lock is held after this key.") || !strings.Contains(body, ">First</a>") {
		t.Fatal(body)
	}
}

func TestHealthReportsFaultTolerance(t *testing.T) {
	for _, c := range []struct {
		voters, down int
		leader, want string
		level        string
	}{
		{3, 0, "n1", "The cluster tolerates 1 node failure.", "ok"},
		{3, 1, "n1", "If one more node fails, the cluster stops.", "warn"},
		{3, 2, "", "a quorum is 2. The other nodes may still have a quorum", "bad"},
		{2, 0, "n1", "If one more node fails, the cluster stops.", "warn"},
		{5, 1, "n1", "tolerates 1 more node failure", "warn"},
		{5, 0, "", "An election is in progress", "bad"},
		{1, 0, "n1", "the only voter", "ok"},
	} {
		o := adminapi.Overview{Status: adminapi.Status{Leader: adminapi.Leader{Node: c.leader}}}
		for i := range c.voters {
			m := adminapi.MemberState{Member: adminapi.Member{Node: fmt.Sprint("n", i+1), Voter: true}}
			if i >= c.voters-c.down {
				if m.Problem = "no answer"; i%2 == 0 { // a voter that lags far behind does not count either
					m.Problem, m.Lag = "", 1000
				}
			}
			o.Members.Members = append(o.Members.Members, m)
		}
		if h := assessHealth(o, nil); h.Level != c.level || !strings.Contains(h.Text, c.want) {
			t.Errorf("%+v: %+v", c, h)
		}
	}
}

func TestEventLogRecordsChanges(t *testing.T) {
	var j eventLog
	n := func(id string, voter bool) cluster.Member {
		return cluster.Member{NodeID: id, Incarnation: id + "-inc", Voter: voter}
	}
	at := time.Unix(1000, 0)
	sample := func(leader string, epoch, granted uint64, members ...cluster.Member) {
		at = at.Add(time.Second)
		j.sample(at, cluster.Status{LeaderID: leader, Epoch: epoch, Members: members}, frontend.Stats{Granted: granted, Queued: granted / 2})
	}
	sample("n1", 5, 100, n("n1", true))
	sample("n1", 5, 110, n("n1", true))
	sample("n1", 5, 130, n("n1", true), n("n2", false))
	sample("n1", 5, 130, n("n1", true), n("n2", true))
	sample("", 5, 130, n("n1", true), n("n2", true))
	sample("n2", 9, 130, n("n2", true))
	sample("n2", 9, 130, n("n2", true), n("n3", true))
	rates, events := j.read(nil)
	if fmt.Sprint(rates.Grants, rates.Waits) != "[10 20 0 0 0 0] [5 10 0 0 0 0]" {
		t.Errorf("%+v", rates)
	}
	var texts []string
	for _, e := range events {
		texts = append(texts, e.Kind+": "+e.Text)
	}
	want := "member: n3 was added as a voter|leader: n2 became leader in term 0|member: n1 (n1-inc) was removed|leader: no leader|member: n2 was promoted to voter|member: n2 was added as a non-voter"
	if got := strings.Join(texts, "|"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for i := range 10 * samplesKept {
		sample("n2", 9, uint64(130+i), n("n2", true))
		j.add(adminapi.Event{At: at, Kind: adminapi.EventOperator})
	}
	if rates, events := j.read(nil); len(rates.Grants) != samplesKept || len(j.events) != eventsKept || len(events) != eventsShown {
		t.Errorf("%d samples, %d events", len(rates.Grants), len(j.events))
	}
}

func TestVisible(t *testing.T) {
	for in, want := range map[string]string{
		"jobs/7 ü日": "jobs/7 ü日", "a\tb\n": `a\u{9}b\u{a}`, "\x1b[31m": `\u{1b}[31m`, "\u202eabc": `\u{202e}abc`,
		"\xff": `\xff`, "\ufffd": "\ufffd", "a\u00a0b": `a\u{a0}b`,
	} {
		if got := escape.Text(in); got != want {
			t.Errorf("%q: %s, want %s", in, got, want)
		}
	}
}

func TestFormatCount(t *testing.T) {
	if got := formatCount(1234567) + formatCount(100) + formatCount(uint64(1000)); got != "1,234,567100"+"1,000" {
		t.Error(got)
	}
}

package admin

import (
	"encoding/json"
	"html"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func (s *site) share(key string, limit uint32, value string) {
	s.t.Helper()
	s.apply(0, fsm.Op{Kind: fsm.KindGrant, Key: key, Owner: s.index, Lease: time.Hour, Limit: limit, Value: value, Addr: "10.1.1.1:4000"})
}

func (s *site) release(l adminapi.Lock, delay time.Duration) {
	s.t.Helper()
	token, err := strconv.ParseUint(l.Token, 10, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	s.apply(0, fsm.Op{Kind: fsm.KindRelease, Key: l.Key, Token: token, Delay: delay})
}

func TestLocksListEveryHolder(t *testing.T) {
	s := newSite(t)
	s.share("pool", 3, "")
	s.share("cron", 1, "")
	s.share("pool", 3, "<b>host-2</b>\x1b")
	s.share("data", fsm.Unlimited, "")
	s.release(s.list("/v1/locks").Locks[0], time.Minute)
	s.clients.waiters = map[string]int{"pool": 2}
	golden(t, "locks_holders.json", s.get("/v1/locks", http.StatusOK))

	page := s.get("/locks", http.StatusOK)
	for _, want := range []string{">not renewable, but still taken until <", ">shared, slot 0<", ">limit 3, slot 1<", `&lt;b&gt;host-2&lt;/b&gt;\u{1b}`, "longest lease 1h0m0s"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func tokens(locks []adminapi.Lock) (list []string) {
	for _, l := range locks {
		list = append(list, l.Token)
	}
	return list
}

func TestPagesNeitherSkipNorRepeatHolders(t *testing.T) {
	for limit := 1; limit <= 13; limit++ {
		s := newSite(t)
		for i := range 12 {
			s.share([]string{"b", "a", "b", "c"}[i%4], fsm.Unlimited, "")
		}
		want := s.list("/v1/locks").Locks
		if rest := s.list("/v1/locks?after=b"); rest.Total != 3 || rest.Locks[0].Key != "c" {
			t.Fatalf("after all holders of b: %+v", rest)
		}
		var got []adminapi.Lock
		for cursor, more := "", true; more; {
			page := s.list("/v1/locks?limit=" + strconv.Itoa(limit) + cursor)
			if page.Total != len(want)-len(got) {
				t.Fatalf("limit %d: total %d after %d holders", limit, page.Total, len(got))
			}
			got, more = append(got, page.Locks...), page.Truncated
			last := got[len(got)-1]
			cursor = "&after=" + last.Key + "&after_token=" + last.Token
			s.release(last, 0) // a cursor outlives its grant
		}
		if len(got) != 12 || !slices.Equal(tokens(got), tokens(want)) {
			t.Errorf("limit %d: got %v, want %v", limit, tokens(got), tokens(want))
		}
	}
}

func TestNextPageContinuesAmongTheHoldersOfAKey(t *testing.T) {
	s := newSite(t)
	for range defaultLimit + 1 {
		s.share("a&b", fsm.Unlimited, "")
	}
	link := regexp.MustCompile(`href="locks([^"#]*)#locks">Next`).FindStringSubmatch(s.get("/locks", http.StatusOK))
	if link == nil {
		t.Fatal("no link to the next page")
	}
	if page := s.get("/locks"+html.UnescapeString(link[1]), http.StatusOK); strings.Count(page, "shared, slot") != 1 || !strings.Contains(page, "shared, slot 100") {
		t.Errorf("%s does not show just the last holder:\n%s", link[1], page)
	}
}

func TestInvalidCursorIsRejected(t *testing.T) {
	s := newSite(t)
	for _, query := range []string{"after_token=5", "after=a&after_token=x", "after=a&after_token=-1", "after=a&after_token=18446744073709551616"} {
		if body := s.get("/v1/locks?"+query, http.StatusBadRequest); !strings.Contains(body, "previous page") {
			t.Errorf("%s: %s", query, body)
		}
	}
}

func TestStatusReportsProtocol2(t *testing.T) {
	s := newSite(t)
	check := func(state string, longest time.Duration) {
		t.Helper()
		var got adminapi.Status
		if err := json.Unmarshal([]byte(s.get("/v1/status", http.StatusOK)), &got); err != nil {
			t.Fatal(err)
		}
		if got.Protocol2 != state || got.LongestLease() != longest {
			t.Errorf("got %q, %v; want %q, %v", got.Protocol2, got.LongestLease(), state, longest)
		}
	}
	check(adminapi.Protocol2Available, 255*time.Second)
	s.share("a", 2, "")
	check(adminapi.Protocol2InUse, time.Hour)
}

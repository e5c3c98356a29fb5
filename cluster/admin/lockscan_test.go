package admin

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/internal/lastscan"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// fill grants n keys that start with prefix, and returns them in order.
func (s *site) fill(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("%s%06d", prefix, i))
		s.grant(0, keys[i], time.Minute)
	}
	return keys
}

// nextPage returns the parameters for the page that follows a list.
func nextPage(list adminapi.LockList) string {
	last := list.Locks[len(list.Locks)-1]
	return "&after=" + url.QueryEscape(last.Key) + "&after_token=" + last.Token
}

func TestScansGrowWithTheLogarithmOfTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		want := s.fill("k", 5000)
		scans := 0
		scan := func(q lockQuery) (p lockPage) {
			scans++
			p.grants, p.total = firstGrants(s.table.Freeze(), q, func(string) bool { return true })
			return p
		}

		var pager lockPager
		var got []string
		for q := (lockQuery{limit: 7}); len(got) < len(want); {
			page := pager.page(lockReader{}, q, scan)
			if page.total != len(want)-len(got) {
				t.Fatalf("after %d grants, the total is %d", len(got), page.total)
			}
			for _, g := range page.grants {
				got = append(got, g.Key)
				q.after = positionOf(g)
			}
		}
		if !slices.Equal(got, want) || scans > 6 {
			t.Errorf("%d scans for 715 pages, which list %d grants", scans, len(got))
		}
		if pager.latest.Load() != nil {
			t.Error("the scan is retained after the last page")
		}
	})
}

// Readers with different prefixes and page sizes take turns while the table changes.
func TestPagesListEachLastingGrantOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		held := slices.Concat(s.fill("a/", 150), s.fill("b/", 150))
		type reader struct {
			prefix, next string
			want, got    []string
			index        uint64
		}
		random := rand.New(rand.NewPCG(1, 2))
		readers := make([]reader, 3)
		finished := 0
		for turn := 0; finished < 40; {
			if random.IntN(8) == 0 {
				turn = random.IntN(len(readers))
			}
			if random.IntN(4) == 0 {
				key := fmt.Sprintf("a/%06d+%d", random.IntN(150), len(held))
				s.grant(0, key, time.Minute)
				held = append(held, key)
			}

			r := &readers[turn]
			if r.next == "" {
				*r = reader{prefix: []string{"", "a/"}[random.IntN(2)], index: s.index}
				r.want = slices.DeleteFunc(slices.Clone(held), func(key string) bool { return !strings.HasPrefix(key, r.prefix) })
			}
			list := s.list(fmt.Sprintf("/v1/locks?prefix=%s&limit=%d%s", r.prefix, 1+random.IntN(40), r.next))
			if list.AppliedIndex < r.index {
				t.Fatalf("a page of index %d follows index %d", list.AppliedIndex, r.index)
			}
			r.index = list.AppliedIndex
			for _, l := range list.Locks {
				inOrder := len(r.got) == 0 || l.Key > r.got[len(r.got)-1]
				if !inOrder || !strings.HasPrefix(l.Key, r.prefix) {
					t.Fatalf("prefix %q: %s follows %v", r.prefix, l.Key, r.got)
				}
				r.got = append(r.got, l.Key)
			}
			if list.Truncated {
				r.next = nextPage(list)
				continue
			}

			for _, key := range r.want {
				if _, found := slices.BinarySearch(r.got, key); !found {
					t.Fatalf("prefix %q: %s is missing", r.prefix, key)
				}
			}
			r.next = ""
			finished++
		}
	})
}

func TestReadAheadServesOnlyItsReaderAndOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.rules()
		s.fill("a/", 20)
		s.fill("jobs/", 20)
		list := func(who, params string) (l adminapi.LockList) {
			t.Helper()
			code, body := s.getFrom("192.0.2.9:1", "https://node/v1/locks?limit=2"+params, "Authorization: Bearer "+who)
			if err := json.Unmarshal([]byte(body), &l); err != nil || code != http.StatusOK {
				t.Fatalf("%d: %s", code, body)
			}
			return l
		}
		// begin reads two pages, so that the node has read the third in advance.
		begin := func(who string) string { return nextPage(list(who, nextPage(list(who, "")))) }

		if l := list("oncall", begin("boss")); l.Locks[0].Key != "jobs/000000" || l.Total != 20 {
			t.Errorf("after a reader who sees more: %+v", l)
		}
		if l := list("boss", "&prefix=jobs/"+begin("boss")); l.Locks[0].Key != "jobs/000000" {
			t.Errorf("with another prefix: %+v", l)
		}

		third := begin("boss")
		s.apply(0, fsm.Op{Kind: fsm.KindTick})
		if l := list("boss", third); l.AppliedIndex == s.index {
			t.Error("the third page was not read in advance")
		}
		if l := list("boss", third); l.AppliedIndex != s.index {
			t.Error("a repeated request got an old page")
		}

		third = begin("boss")
		s.apply(0, fsm.Op{Kind: fsm.KindTick})
		time.Sleep(lastscan.Life)
		synctest.Wait()
		if s.srv.h.pager.latest.Load() != nil || list("boss", third).AppliedIndex != s.index {
			t.Error("the scan has outlived its time")
		}

		for _, roles := range [][2]cluster.Role{{cluster.RoleLeader, cluster.RoleFollower}, {cluster.RoleFollower, cluster.RoleLeader}} {
			s.node.status.Role = roles[0]
			third = begin("boss")
			s.node.status.Role = roles[1]
			if !list("boss", third).Stale {
				t.Errorf("a page is not stale after the change %v", roles)
			}
		}
	})
}

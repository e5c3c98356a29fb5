package operatorcmd

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

func decodeOutput[T any](o operator, line string) (v T) {
	o.t.Helper()
	if err := json.Unmarshal([]byte(o.exits(0, line+" -o json")), &v); err != nil {
		o.t.Fatal(err)
	}
	return v
}

func TestHistoryCommand(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		leader := c.Leader()
		follower := all.at(c.Others(leader)[0])
		conn := leader.Dial()
		conn.Send(wire.Request{Op: wire.OpHello, Version: 1, Text: []byte("cron\x1b[2J")})
		conn.Expect(wire.OpHelloOK, 0)
		conn.Lock("jobs/a", 2)
		time.Sleep(time.Minute)
		conn.Lock("jobs/a", 60)
		time.Sleep(3 * time.Second)
		follower.exits(0, "break jobs/a --yes --now")
		cl := c.Client()
		for _, key := range []string{"jobs/a", "jobs/b", "other"} {
			l, err := cl.Acquire(all.t.Context(), key, client.WithLimit(3))
			if err != nil || l.Release(all.t.Context()) != nil {
				all.t.Fatal(err)
			}
		}
		conn.Lock("jobs/a", 60)
		const holder, start = ` +\d+ +cron\\u\{1b\}\[2J \(.*\) +exclusive +`, `\d+-\d+-\d+ [\d:]+ +`
		follower.exits(0, "history jobs/a", `\AKEY +TOKEN +HOLDER +MODE +START +DURATION +ENDED\n`+
			`jobs/a`+holder+start+`\S+ +still held\n`+
			`jobs/a .* limit 3 +`+start+`\d+ms +released\n`+
			`jobs/a`+holder+start+`3(\.\d+)?s +broken by \S+ from \S+ via n\d\n`+
			`jobs/a`+holder+start+`2(\.\d+)?s +expired\n\z`)
		for flags, want := range map[string]int{
			"": 5, "--prefix jobs/": 4, "--since 30s": 4, "--until 30s": 1, "--since 40s --until 30s": 0, "--ended Broken": 1, "--limit 2": 2, "nothing": 0,
		} {
			if list := decodeOutput[history.List](follower, "history "+flags); len(list.Rows) != want || len(list.Gaps) > 0 || list.Node != leader.ID {
				all.t.Errorf("history %s: want %d rows from the leader, got %+v", flags, want, list)
			}
		}
		for _, flags := range []string{"--prefix jobs/", "--prefix jobs/ --since 0s", "--since 0s"} {
			all.exits(0, "history "+flags, `^jobs/a .* still held$`)
		}
		all.exits(0, "history jobs/*", `found no grants for the key "jobs/\*"`)
		all.exits(0, "history --until 20261227", `from the oldest record until 2026-12-27 00:00:00 [-+]\d\d:\d\d`)
		next := decodeOutput[history.List](all, "history --limit 4").Next
		all.exits(0, "history --limit 4", "continue with --before "+next+"$")
		all.exits(0, "history --before "+next, `ENDED\n.*expired\n\z`)
		all.exits(0, "top", `^HISTORY .*\nother .* released$`)
		all.exits(exit.Unavailable, "history --node n9", "n9.* is not a member")
		for flags, want := range map[string]string{
			"--since soon": "is not a time", "--since 1h --until 2h": "is later than --until", "a --prefix b": "either KEY or --prefix",
			"a b": "unexpected argument", "--limit 0": "use 1 to", "--before yesterday": "--until for a time", "--ended lost": "released, expired, broken",
		} {
			all.exits(exit.Usage, "history "+flags, want)
		}
	})
}

func TestHistoryCommandPagesAndShowsGaps(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		leader := c.Leader()
		conn := leader.Dial()
		for i := range adminclient.PageRows + 1 {
			conn.Send(wire.Request{Op: wire.OpAcquire, Lease: 1, Text: fmt.Append(nil, i)})
		}
		time.Sleep(2 * time.Second)
		if table := all.exits(0, "history --limit 5000"); strings.Count(table, " expired\n") != adminclient.PageRows+1 {
			all.t.Errorf("%d rows", strings.Count(table, " expired\n"))
		}
	})
	from, to := time.Unix(1e9, 0), time.Unix(2e9, 0)
	lines := historyLines(history.List{Page: history.Page{
		Rows: []history.Row{{EndedAt: to, Ended: history.Expired}},
		Gaps: []history.Gap{{From: &from, To: to, Missing: []string{"expiries", "breaks"}}, {To: from, Missing: []string{"short_releases"}}},
	}})
	want := fmt.Sprintf("unknown  unknown   expired at %[2]s\ngap: no records of expiries or of breaks from %[1]s to %[2]s\n"+
		"gap: no records of releases within 1 s before %[1]s", localTime(from), localTime(to))
	if got := strings.Join(lines, "\n"); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestWaitersClientsAndContentionCommands(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		leader := c.Leader()
		follower := all.at(c.Others(leader)[0])
		session := func(label string) *clustertest.Conn {
			conn := leader.Dial()
			conn.Send(wire.Request{Op: wire.OpHello, Version: 1, Text: []byte(label)})
			conn.Expect(wire.OpHelloOK, 0)
			return conn
		}
		holder := session("holder")
		holder.Lock("queue", 200)
		holder.Lock("polled", 200)
		for i, label := range []string{"first", "second", "second"} {
			session(label).Queue("queue", 100, 10, uint32(i+1))
			time.Sleep(10 * time.Second)
		}
		flood := session("flood")
		for range 200 {
			flood.Send(wire.Request{Op: wire.OpAcquire, Lease: 1, Text: []byte("polled")})
			flood.Expect(wire.OpTimeout, 0)
			time.Sleep(20 * time.Millisecond)
		}
		follower.exits(0, "waiters queue", `\AKEY +POSITION +WAITER +MODE +SINCE +WAITED +TIMEOUT\n`+
			`queue +1 +first .* exclusive .* 34\S*s +1m5s\nqueue +2 +second .* 24\S*s .*\nqueue +3 +second .* 14\S*s .*\n\z`)
		follower.exits(0, "waiters --limit 1", `first .*\n\.\.\. 2 more$`)
		follower.exits(0, "waiters polled", `TIMEOUT\n.*found no waiters for the key "polled"`)
		follower.exits(0, "clients", `\ALABEL +IDENTITY +ADDRESS +GRANTED/S +TIMEOUT/S +BUSY/S +TOTAL +FAILED +GRANTS +WAITERS +SESSIONS\n`+
			`flood +- +\S+ +0 +(4\d|50) +0 +200 +200 +0 +0 +1$`, `^holder .* 2 +0 +1$`, `^second .* 0 +2 +2$`)
		if list := decodeOutput[activity.ClientList](follower, "clients --by address"); list.Total != 1 || list.Clients[0].Sessions != 5 {
			all.t.Errorf("by address: %+v", list)
		}
		follower.exits(0, "contention", `^polled +0 +200 +0ms\nqueue +3 +0 +1m1\ds$`)
		follower.exits(0, "top", `^not granted/s +(4\d|50) `, `^MOST CONTENDED KEYS .* NOT-GRANTED .*\npolled +0 +200`,
			`^BUSIEST CLIENTS .* NOT-GRANTED/S .*\nflood `, `^WAITING FOR .*\nqueue +1 .* first$`)

		time.Sleep(100 * time.Second) // the waits time out
		follower.exits(0, "contention --prefix q", `WAITED\nqueue +0 +3 +(4m59s|5m0s)\n\z`)

		leader.Kill()
		c.Others(leader)[1].Kill()
		time.Sleep(virtual.FailoverLimit(1))
		follower.exits(exit.Unavailable, "waiters", "waiters are unknown because there is no leader")
		follower.exits(0, "history", "which is not the leader")
	})
}

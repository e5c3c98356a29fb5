package systemtest

import (
	"encoding/hex"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

func extendedAcquire(key string, limit, waitMS uint32) wire.Request {
	return wire.Request{Op: wire.OpAcquireExt, WaitMS: waitMS, LeaseMS: 120_500, Limit: limit, Text: []byte(key), Value: []byte("db1")}
}

// listing is a page of holders.
type listing struct {
	Reply
	holders []wire.Holder
}

func parseListing(t testing.TB, r Reply) listing {
	t.Helper()
	holders, err := wire.ParsePage([]byte(r.Text))
	if err != nil {
		t.Fatalf("%q: %v", r.Text, err)
	}
	return listing{r, holders}
}

// list returns the first page of a key's holders.
func list(t testing.TB, c *Conn, key string) listing {
	t.Helper()
	return parseListing(t, answer(c, wire.Request{Op: wire.OpHolders, Text: []byte(key)}, wire.OpPage))
}

// TestVersionsOnOneNode checks the hello of each version, and that a version 1 session cannot use version 2.
func TestVersionsOnOneNode(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, cluster *Cluster) {
		node := cluster.Nodes[0]
		c, welcome := node.Dial2()
		if id := hex.EncodeToString(welcome.ClusterID[:]); welcome.Text != cluster.Name || id != node.Status().ClusterID || welcome.Version != wire.RevisionRuns {
			t.Errorf("welcome to %q with ID %s and revision %d", welcome.Text, id, welcome.Version)
		}
		token := c.Lock("held", 60)
		before := list(t, c, "held")
		for _, first := range []wire.Request{{Op: wire.OpHello, Version: wire.Version}, {Op: wire.OpPing}} {
			for _, op := range []wire.Op{wire.OpAcquireExt, wire.OpKeepExt, wire.OpReleaseAfter, wire.OpHolders, wire.OpFind, wire.OpHello} {
				old, want := node.Dial(), wire.CodeUnknownOp
				answer(old, first, first.Op)
				req := wire.Request{Op: op, Version: wire.Version2, Owner: 7, Token: token, LeaseMS: 600_000, Limit: 2, Text: []byte("held")}
				if op == wire.OpHello {
					want = wire.CodeBadVersion
				}
				old.Send(req)
				if r := old.Expect(wire.OpRefused, 0); r.Code != want {
					t.Errorf("%c after %c: code %d, want %d", op, first.Op, r.Code, want)
				}
				old.Closed(Prompt)
			}
		}
		if after := list(t, c, "held"); after.HoldersVersion != before.HoldersVersion || after.holders[0].RemainingMS > 60_000 {
			t.Errorf("a refused request was executed: %+v", after.holders)
		}
		if r := answer(c, wire.Request{Op: wire.OpHello, Version: wire.Version2}, wire.OpRefused); r.Code != wire.CodeLateHello {
			t.Errorf("a second hello: code %d", r.Code)
		}
		c.Closed(Prompt)
	})
}

// TestBoundsOfVersion2 reaches each bound exactly, is rejected one beyond it, and succeeds again once
// there is capacity.
func TestBoundsOfVersion2(t *testing.T) {
	t.Parallel()
	cfg := single(func(c *frontend.Config) {
		c.MaxHoldersPerKey, c.MaxWatchers, c.MaxValueBytes, c.MaxLease = 3, 2, 2000, 10*time.Minute
		c.MaxWaitersPerKey, c.MaxGrants = 2, 5
	})
	for name, bound := range map[string]func(*testing.T, *Conn){
		"holders": holdersBound, "watchers": watchersBound, "value bytes": valueBytesBound,
		"queue and grants": queueAndGrantsBound, "lease": leaseBound,
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, cfg, func(t *testing.T, c *Cluster) {
				conn, _ := c.Nodes[0].Dial2()
				bound(t, conn)
			})
		})
	}
}

func holdersBound(_ *testing.T, c *Conn) {
	var last Reply
	for range 3 {
		last = answer(c, extendedAcquire("a", wire.Unlimited, 0), wire.OpGranted)
	}
	answer(c, extendedAcquire("a", wire.Unlimited, 0), wire.OpBusy)
	answer(c, extendedAcquire("a", 4, 60_000), wire.OpBusy)
	answer(c, extendedAcquire("a", 3, 0), wire.OpTimeout) // its own limit comes first
	answer(c, extendedAcquire("b", wire.Unlimited, 0), wire.OpGranted)
	c.Release("a", last.Token)
	answer(c, extendedAcquire("a", wire.Unlimited, 0), wire.OpGranted)
}

func watchersBound(t *testing.T, c *Conn) {
	watch := wire.Request{Op: wire.OpHolders, WaitMS: wire.MaxWaitMS, HoldersVersion: list(t, c, "a").HoldersVersion, Text: []byte("a")}
	first, second := enqueue(c, watch), enqueue(c, watch)
	answer(c, watch, wire.OpBusy)
	if l := list(t, c, "a"); l.Waiters != 0 { // a request that does not wait is answered
		t.Errorf("%d watchers count as waiters", l.Waiters)
	}
	for _, owner := range []uint64{first, second} {
		c.Send(wire.Request{Op: wire.OpCancel, Owner: owner})
		c.Expect(wire.OpTimeout, owner)
	}
	begin := time.Now()
	watch.WaitMS = 50
	if r := answer(c, watch, wire.OpPage); r.HoldersVersion != watch.HoldersVersion {
		t.Errorf("version %x after a wait without a change", r.HoldersVersion)
	}
	elapsed(t, "the end of the watch", begin, 50*time.Millisecond, 50*time.Millisecond+Prompt)
}

func valueBytesBound(_ *testing.T, c *Conn) {
	acquire := func(key string, size int, op wire.Op) uint64 {
		req := extendedAcquire(key, 9, 0)
		req.Value = []byte(strings.Repeat("v", size))
		return answer(c, req, op).Token
	}
	token := acquire("a", wire.MaxValueLen, wire.OpGranted)
	acquire("b", 2000-wire.MaxValueLen+1, wire.OpBusy)
	acquire("b", 2000-wire.MaxValueLen, wire.OpGranted)
	acquire("b", 1, wire.OpBusy)
	acquire("b", 0, wire.OpGranted)
	c.Release("a", token)
	acquire("c", wire.MaxValueLen, wire.OpGranted)
}

func leaseBound(t *testing.T, c *Conn) {
	const most = 600_000
	token := c.Lock("a", 60)
	for _, tc := range []struct {
		req     wire.Request
		code    wire.Code
		atBound wire.Op
	}{
		{extendedAcquire("b", 1, 0), wire.CodeBadLease, wire.OpGranted},
		{wire.Request{Op: wire.OpKeepExt, Token: token, Text: []byte("a")}, wire.CodeBadLease, wire.OpKept},
		{wire.Request{Op: wire.OpReleaseAfter, Token: token, Text: []byte("a")}, wire.CodeBadDelay, wire.OpReleased},
	} {
		before := list(t, c, string(tc.req.Text))
		tc.req.LeaseMS, tc.req.DelayMS = most+1, most+1
		if r := answer(c, tc.req, wire.OpRefused); r.Code != tc.code || !strings.Contains(r.Text, "10m") || !strings.Contains(r.Text, "--max-lease") {
			t.Errorf("%c: code %d %q, want %d and the bound", tc.req.Op, r.Code, r.Text, tc.code)
		}
		if after := list(t, c, string(tc.req.Text)); !slices.EqualFunc(after.holders, before.holders, func(a, b wire.Holder) bool {
			return !a.Released && a.RemainingMS <= b.RemainingMS
		}) {
			t.Errorf("a refused %c changed %+v to %+v", tc.req.Op, before.holders, after.holders)
		}
		tc.req.LeaseMS, tc.req.DelayMS = most, most
		answer(c, tc.req, tc.atBound)
	}
}

func queueAndGrantsBound(_ *testing.T, c *Conn) {
	for _, key := range []string{"a", "a", "b", "b", "b"} {
		answer(c, extendedAcquire(key, 3, 0), wire.OpGranted)
	}
	answer(c, extendedAcquire("c", 3, 60_000), wire.OpBusy) // free
	answer(c, extendedAcquire("a", 3, 60_000), wire.OpBusy) // room
	wait := extendedAcquire("b", 3, 60_000)
	first, second := enqueue(c, wait), enqueue(c, wait)
	answer(c, wait, wire.OpBusy)
	for _, owner := range []uint64{first, second} {
		c.Send(wire.Request{Op: wire.OpCancel, Owner: owner})
		c.Expect(wire.OpTimeout, owner)
	}
}

// A long list arrives complete and in token order, even if JSON needs six bytes for each byte of a value.
func TestHoldersArePaged(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, cluster *Cluster) {
		c, _ := cluster.Nodes[0].Dial2()
		var want []wire.Holder
		for i := range 200 {
			req := extendedAcquire("k", wire.Unlimited, 0)
			if i < 5 {
				req.Value = make([]byte, wire.MaxValueLen)
			}
			r := answer(c, req, wire.OpGranted)
			want = append(want, wire.Holder{Token: r.Token, Owner: r.Owner, Slot: uint32(i), Limit: wire.Unlimited, Label: Label, Value: string(req.Value)})
		}
		first := list(t, c, "k")
		got := first.holders
		for page := first; page.Token != 0; got = append(got, page.holders...) {
			page = parseListing(t, answer(c, wire.Request{Op: wire.OpHolders, Token: page.Token, Text: []byte("k")}, wire.OpPage))
			if page.HoldersVersion != first.HoldersVersion || page.Holders != 200 || len(got) > 200 {
				t.Fatalf("after %d holders: version %x and %d in all", len(got), page.HoldersVersion, page.Holders)
			}
		}
		if first.Token == 0 || !sameHolders(got, want) {
			t.Errorf("%d holders, %d on the first page, differ from the %d granted", len(got), len(first.holders), len(want))
		}
	})
}

// Waiters are granted when room appears in any way: a writer leaves the queue, a delay ends, or a lease does.
func TestRoomIsPassedOn(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, cluster *Cluster) {
		node := cluster.Nodes[0]
		c, _ := node.Dial2()
		waiters, _ := node.Dial2()
		first := answer(c, extendedAcquire("k", 3, 0), wire.OpGranted)
		writer := enqueue(c, extendedAcquire("k", 1, 60_000))
		var owners []uint64
		for i := range 4 {
			req := extendedAcquire("k", 3, 60_000)
			if i == 2 {
				req.LeaseMS = 1200
			}
			owners = append(owners, enqueue(waiters, req))
		}
		sent := time.Now()
		expect := func(i int, slot uint32, after time.Duration) {
			t.Helper()
			if r := waiters.Expect(wire.OpGranted, owners[i]); r.Slot != slot {
				t.Fatalf("waiter %d got slot %d, want %d", i, r.Slot, slot)
			}
			elapsed(t, "a grant", sent, after, after+Prompt)
		}
		c.Send(wire.Request{Op: wire.OpCancel, Owner: writer})
		c.Expect(wire.OpTimeout, writer)
		expect(0, 1, 0)
		expect(1, 2, 0)
		sent = time.Now()
		answer(c, wire.Request{Op: wire.OpReleaseAfter, Token: first.Token, DelayMS: 300, Text: []byte("k")}, wire.OpReleased)
		expect(2, 0, 300*time.Millisecond)
		expect(3, 0, 1500*time.Millisecond)
	})
}

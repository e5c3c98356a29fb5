package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rivo/uniseg"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// controls has one character of each class that must not reach a terminal.
const controls = "\x1b\r\t\x7f\u009b\u202e\u2066\u2028\u2029"

func TestLockTableAddsColumnsOnlyWhenUsed(t *testing.T) {
	exclusive := adminapi.Lock{Key: "a", Token: "395199588793726", RemainingMS: 3_599_000, Limit: 1, HolderAddr: "10.0.0.1:4000"}
	slot, valued := exclusive, exclusive
	slot.Limit, slot.Slot, valued.Value = 3, 2, controls+strings.Repeat("v", 1000)
	aged := adminapi.Lock{Key: "a", AgeMS: 5000, HolderIdentity: "ci\x1b"}
	for want, locks := range map[string][]adminapi.Lock{
		"HOLDER": {exclusive}, "HOLDER MODE": {exclusive, slot}, "HOLDER VALUE": {valued},
		"HOLDER AGE IDENTITY": {aged},
		"HOLDER AGE":          {aged, {HolderIdentity: strings.Repeat("i", 60)}},
		"HOLDER VALUE AGE":    {aged, {Value: "10.0.0.5:5432", HolderIdentity: strings.Repeat("i", 60)}},
		"HOLDER MODE ":        {slot, valued}, // no room for values
	} {
		lines := lockLines(adminapi.LockList{Total: len(locks), Locks: locks}, size{columns: 80})
		if got := strings.Join(strings.Fields(lines[0]), " "); got != "KEY TOKEN REMAINING WAITERS "+strings.TrimSpace(want) {
			t.Errorf("header %q, want it to end in %q", got, want)
		}
		for _, line := range lines {
			if uniseg.StringWidth(line) > 80 || strings.ContainsAny(line, controls) {
				t.Errorf("too wide, or with a control character: %q", line)
			}
		}
	}
}

func TestLockTableKeepsItsLastColumnForScripts(t *testing.T) {
	list := adminapi.LockList{Stale: true, Locks: []adminapi.Lock{{Key: "a", Value: "v", AgeMS: 5000, HolderIdentity: "ci"}}}
	for columns, want := range map[int]string{0: "VALUE", math.MaxInt: "IDENTITY"} {
		if header := lockLines(list, size{columns: columns})[0]; !strings.HasSuffix(header, want) {
			t.Errorf("%d columns: header %q, want it to end in %s", columns, header, want)
		}
	}
}

func TestLockEventsOfOneKey(t *testing.T) {
	lock := func(token string) adminapi.Lock { return adminapi.Lock{Key: "k", Token: token} }
	released := adminapi.Lock{Key: "k", Token: "9", Released: true}
	var known map[string]adminapi.Lock
	for _, step := range []struct {
		list adminapi.LockList
		want []string
	}{
		{adminapi.LockList{Locks: []adminapi.Lock{lock("9"), lock("10")}}, []string{"held 9", "held 10"}},
		{adminapi.LockList{Locks: []adminapi.Lock{lock("9")}, Truncated: true}, nil}, // 10 is beyond the page, not over
		{adminapi.LockList{Locks: []adminapi.Lock{released, lock("10")}}, []string{"released 9"}},
		{adminapi.LockList{Locks: []adminapi.Lock{released, lock("10")}}, nil},
		{adminapi.LockList{Locks: []adminapi.Lock{lock("10")}, Truncated: true}, []string{"over 9"}},
	} {
		var got []string
		var err error
		known, err = emitChanges(known, step.list, func(event string, l adminapi.Lock) error {
			got = append(got, event+" "+l.Token)
			return nil
		})
		if err != nil || !slices.Equal(got, step.want) {
			t.Fatalf("%+v: got %q (error: %v), want %q", step.list, got, err, step.want)
		}
	}
}

func TestBreakNeverGuessesAmongHolders(t *testing.T) {
	for holders, want := range map[int]string{0: noToken, 1: "100", 2: "", maxHoldersNamed + 1: ""} {
		var locks []adminapi.Lock
		for i := range holders {
			locks = append(locks, adminapi.Lock{Key: "k", Token: fmt.Sprint(100 + i)})
		}
		token, err := onlyToken("k", append(locks, adminapi.Lock{Key: "k2", Token: "7"}))
		e := exit.Of(err)
		if token != want || (e.Code == exit.Usage) != (holders > 1) {
			t.Errorf("%d holders: token %q, error %v", holders, token, err)
		}
		if holders > 1 && (strings.Count(e.Text, " of ") != min(holders, maxHoldersNamed) || strings.Contains(e.Text, "more") != (holders > maxHoldersNamed)) {
			t.Errorf("%d holders: %s", holders, e.Text)
		}
	}
}

// A lock that is missing from a truncated or stale list is not reported as ended.
func TestWatchHandlesTruncatedAndStaleLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := func(keys string) adminapi.LockList {
			var l adminapi.LockList
			for key := range strings.FieldsSeq(keys) {
				l.Locks = append(l.Locks, adminapi.Lock{Key: key, Token: "1" + key})
			}
			return l
		}
		long, behind, follows := list("a b"), list("a b"), list("c d")
		long.Truncated, long.AppliedIndex = true, 10
		behind.Stale, behind.AppliedIndex = true, 9
		follows.Stale, follows.AppliedIndex = true, 11
		lists := []adminapi.LockList{list("b c"), long, list("a c"), behind, follows}
		var out strings.Builder
		env := cli.New(nil, nil, &out, io.Discard)
		ended := errors.New("no more")
		err := followLocks(t.Context(), &cli.Output{Env: env}, func(context.Context) (l adminapi.LockList, err error) {
			if len(lists) == 0 {
				return l, ended
			}
			l, lists = lists[0], lists[1:]
			return l, nil
		})
		var events []string
		for line := range strings.Lines(out.String()) {
			events = append(events, strings.Join(strings.Fields(line)[1:3], " "))
		}
		if got := strings.Join(events, ", "); !errors.Is(err, ended) || got != "held b, held c, held a, over b, over a, held d" {
			t.Errorf("%s; %v", got, err)
		}
	})
}

package operatorcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rivo/uniseg"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func TestTopFitsTheTerminal(t *testing.T) {
	const token = "18446744073709551615"
	for _, key := range []string{strings.Repeat("k", 500), strings.Repeat("漢🔒", 60), strings.Repeat(controls, 20)} {
		var all adminapi.Overview
		all.Health.Text = strings.Repeat("word ", 25)
		all.Members.Members = make([]adminapi.MemberState, 3)
		locks := adminapi.LockList{Total: 30}
		for i := range locks.Total {
			locks.Locks = append(locks.Locks, adminapi.Lock{Key: fmt.Sprint(key, i), Token: token, HolderLabel: key})
			all.Events = append(all.Events, adminapi.Event{Text: "lease of " + key + " expired (was held by " + key + ")"})
			all.Hot = append(all.Hot, adminapi.HotKey{Key: key, Waiters: 1})
		}
		for _, s := range []size{{80, 24}, {81, 25}, {132, 50}} {
			var b strings.Builder
			if err := drawTop(&b, s, all, locks, topActivity{}); err != nil {
				t.Fatal(err)
			}
			frame := b.String()
			shown := strings.Count(frame, token)
			if strings.Count(frame, "\n") > s.rows || shown < 4 || strings.ContainsAny(frame, controls) {
				t.Errorf("%v: too many rows, too few locks or a control character:\n%s", s, frame)
			}
			for _, want := range []string{"REMAINING  WAITERS  HOLDER", " expired (was held by ", "CONTENDED", fmt.Sprintf("... %d more", locks.Total-shown)} {
				if !strings.Contains(frame, want) {
					t.Errorf("%v: missing %q:\n%s", s, want, frame)
				}
			}
			header, _, _ := strings.Cut(frame[strings.Index(frame, "\nKEY")+1:], "TOKEN")
			for line := range strings.SplitSeq(frame, "\n") {
				before, _, isLock := strings.Cut(line, token)
				if uniseg.StringWidth(line) > s.columns || isLock && uniseg.StringWidth(before) != len(header) {
					t.Errorf("%v: too wide or misaligned: %s", s, line)
				}
			}
		}
	}
}

func TestTopShortensNothingWithoutATerminal(t *testing.T) {
	key := strings.Repeat("k", 500)
	var b strings.Builder
	err := drawTop(&b, size{rows: 60}, adminapi.Overview{}, adminapi.LockList{Total: 1, Locks: []adminapi.Lock{{Key: key}}}, topActivity{})
	if err != nil || !strings.Contains(b.String(), key) {
		t.Errorf("error %v, output:\n%s", err, b.String())
	}
}

func TestTopKeepsTheWordsOfAnEventWhole(t *testing.T) {
	const text = "broke lock nightly-report held by cron@host-1 at 192.168.100.200:54321, token 1797000000000000001, by ops from 127.0.0.1:40000"
	for columns := 40; columns < 140; columns++ {
		var b strings.Builder
		if err := drawTop(&b, size{columns, 24}, adminapi.Overview{Events: []adminapi.Event{{Text: text}}}, adminapi.LockList{}, topActivity{}); err != nil {
			t.Fatal(err)
		}
		_, line, _ := strings.Cut(b.String(), "RECENT EVENTS\n")
		line, _, _ = strings.Cut(line, "\n")
		_, event, _ := strings.Cut(line, "  ")
		shown, cut := strings.CutSuffix(event, "…")
		if uniseg.StringWidth(line) > columns || !strings.Contains(shown, "nightly-report") || !strings.HasPrefix(text, shown) || cut == (shown == text) {
			t.Errorf("%d columns: %s", columns, line)
		}
	}
}

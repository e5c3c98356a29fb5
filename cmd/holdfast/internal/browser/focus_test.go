package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

func TestFocusFollowsItsRow(t *testing.T) {
	node := clustertest.Start(t, 1).WaitLeader()
	conn := node.Dial()
	conn.Release("focused", conn.Lock("focused", longest))
	token := conn.Lock("focused", longest)
	conn.Lock("other", longest)

	b := openBrowser(t)
	const focus = `[document.activeElement.textContent, document.activeElement.closest('tr')?.dataset.row].join(' ')`
	for i, page := range []string{"locks", "history"} {
		b.do(chromedp.Navigate("http://" + node.Admin + "/" + page))
		b.do(chromedp.Focus(chromedp.CSS(`main a[href$="key=focused"]`)))
		want := get(b, chromedp.Evaluate[string](focus))

		// The page gets rows above the focused one. In the history, one of them has the same key.
		key := fmt.Sprint("above", i)
		if page == "history" {
			conn.Release("focused", token)
		}
		conn.Release(key, conn.Lock(key, longest))
		conn.Lock(key, longest)
		b.shows("main", key)
		if got := get(b, chromedp.Evaluate[string](focus)); got != want {
			t.Errorf("on %s, the focus has moved from %q to %q", page, want, got)
		}
	}
}

func TestFocusStaysInItsSectionWhenItsRowGoes(t *testing.T) {
	node := clustertest.Start(t, 1).WaitLeader()
	conn := node.Dial()
	token := conn.Lock("only", longest)

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + node.Admin + "/locks"))
	b.do(chromedp.Focus(chromedp.CSS("#locks tbody a")))
	conn.Release("only", token)
	b.shows("#locks", "No lock is held")
	if !get(b, chromedp.Evaluate[bool](`!!document.activeElement.closest('#locks')`)) {
		t.Error("the focus has left the list")
	}
}

//go:build integration

package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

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

func TestBannerShowsAPauseAndHidesNoFocus(t *testing.T) {
	c := clustertest.Start(t, 1)
	node := c.WaitLeader()
	conn := node.Dial()
	for i := range 60 {
		conn.Lock(fmt.Sprint("key", i), longest)
	}
	if code := c.CLI("pause", "1h").Wait(patience); code != 0 {
		t.Fatalf("pause: exit code %d", code)
	}

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + node.Admin + "/locks"))
	const isVisible = `(e => {
		const box = e.getClientRects()[0];
		return e.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2));
	})`
	for _, size := range [][2]int64{{320, 640}, {660, 500}, {660, 600}, {1280, 720}} {
		b.do(chromedp.EmulateViewport(size[0], size[1]))
		b.do(chromedp.Focus(chromedp.CSS("#locks tbody tr:last-child a")))
		for range 25 {
			b.do(chromedp.KeyEvent(kb.Tab, chromedp.KeyModifiers(kb.ModifierShift)))
			if !get(b, chromedp.Evaluate[bool](isVisible+`(document.activeElement)`)) {
				t.Fatalf("at %v, the banner hides the focus", size)
			}
		}
		if !get(b, chromedp.Evaluate[bool](`scrollY > 300 && `+isVisible+`(document.querySelector('#grant-pause h2'))`)) {
			t.Errorf("at %v, the pause is out of view", size)
		}
		const pauseUpdates = `document.getElementById('pause').click(); `
		if !get(b, chromedp.Evaluate[bool](pauseUpdates+`scrollY > 300 && `+isVisible+`(document.getElementById('lost'))`)) {
			t.Errorf("at %v, the pause hides that the page is out of date", size)
		}

		b.do(chromedp.Navigate("about:blank"), chromedp.Navigate("http://"+node.Admin+"/locks#locks"))
		if !get(b, chromedp.Evaluate[bool](isVisible+`(document.querySelector('#locks h2'))`)) {
			t.Errorf("at %v, the banner hides the target of a link", size)
		}
	}
}

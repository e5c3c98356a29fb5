//go:build integration

package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/wire"
)

// unclippedText is a script that lists the users' text whose ink could reach a neighbouring row.
const unclippedText = `[...document.querySelectorAll('bdi')].filter(e => {
	const box = e.closest('th, td, .what, h2');
	return !box || getComputedStyle(box).overflowY === 'visible' || /\p{M}{5}/u.test(e.textContent);
}).map(e => e.textContent).join(', ')`

func TestKeyPage(t *testing.T) {
	c := clustertest.Start(t, 1)
	node := c.WaitLeader()
	session := func(label string) *clustertest.Conn {
		conn := node.Dial()
		conn.Send(wire.Request{Op: wire.OpHello, Version: 1, Owner: 1, Text: []byte(label)})
		conn.Expect(wire.OpHelloOK, 1)
		return conn
	}
	breakLock := func(key string) {
		if code := c.CLI("break", "--now", key).Wait(patience); code != 0 {
			t.Fatalf("break: exit code %d", code)
		}
	}
	stacked := "Z" + strings.Repeat("\u0301\u0316\u0489", 10)
	key := `reports/<img src=x onerror=alert(1)>&key=?#% "x" ` + "\u202e" + stacked
	longKey := strings.Repeat("W", wire.MaxKeyLen)
	plain, hostile, long := session("web1/report/812"), session("<b>"+stacked+"</b>\u202e"), session(strings.Repeat("L", wire.MaxLabelLen))
	for _, key := range []string{longKey, key} {
		hostile.Lock(key, 1)
		long.Send(wire.Request{Op: wire.OpAcquire, Wait: longest, Lease: longest, Owner: 2, Text: []byte(key)})
		long.Expect(wire.OpAcquired, 2) // once the first lease has expired
		breakLock(key)
		plain.Release(key, plain.Lock(key, longest))
		plain.Lock(key, longest)
		hostile.Send(wire.Request{Op: wire.OpAcquire, Lease: 1, Owner: 3, Text: []byte(key)})
		hostile.Expect(wire.OpTimeout, 3)
		hostile.Queue(key, longest, 10, 1)
		long.Queue(key, longest, 10, 2)
	}

	b := openBrowser(t)
	look := func(name string) {
		t.Helper()
		b.checkWidths(t, name)
		if text := get(b, chromedp.Evaluate[string](unclippedText)); text != "" {
			t.Errorf("%s: not clipped: %s", name, text)
		}
	}
	follow := func(selector string) {
		b.do(chromedp.Navigate(get(b, chromedp.Evaluate[string](fmt.Sprintf(`document.querySelector(%q).href`, selector)))))
	}
	for _, page := range [][3]string{{"", "#stuck", "web1/report/812"}, {"clients", "#clients", "web1/report/812"}, {"locks", "#queue", "LLLL"}} {
		b.do(chromedp.Navigate("http://" + node.Admin + "/" + page[0]))
		b.shows(page[1], page[2])
		look("page-" + page[0])
	}

	follow(`#locks a[href*="reports"]`)
	b.shows(".subject", `reports/<img src=x onerror=alert(1)>&key=?#% "x" \u{202e}Z`)
	b.shows(".subject", "1 acquire gave up waiting for this lock")
	b.shows("#locks", "web1/report/812")
	b.shows("#queue tbody tr:nth-child(1)", "<b>Z")
	b.shows("#queue tbody tr:nth-child(2)", "LLLL")
	for i, ended := range []string{"held", "released", "broken", "expired"} {
		b.shows(fmt.Sprintf("#history tbody tr:nth-child(%d) .kind", i+1), ended)
	}
	b.checkAccessibleNames()
	look("key")
	b.screenshot(t, "key", "dark")

	// The page refreshes itself, and its form filters the timeline.
	breakLock(key)
	b.shows("#locks", "<b>Z")
	const until = chromedp.CSS(`input[name=until]`)
	b.do(chromedp.SendKeys(until, "yesterday"))
	b.submit(until)
	b.shows("#history", "No matching grant")
	b.shows(".subject", "reports/")

	b.do(chromedp.Navigate("http://" + node.Admin + "/history?key=" + longKey))
	look("long-key")
	b.do(chromedp.Navigate("http://" + node.Admin + "/history?limit=4"))
	look("history")
	follow("main nav a")
	b.shows("#history tbody tr:last-child", "expired")
	b.checkClean()
}

func TestFilterShowsItsAnswerBelowManyHolders(t *testing.T) {
	node := clustertest.Start(t, 1).WaitLeader()
	cl, err := client.Open(t.Context(), []string{node.Client})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	const seats = 20
	for range seats {
		if _, err := cl.Acquire(t.Context(), "seats", client.WithLimit(seats)); err != nil {
			t.Fatal(err)
		}
	}

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + node.Admin + "/history?key=seats"))
	b.submit("#history button")
	if !get(b, chromedp.Evaluate[bool](`document.querySelector('#history tbody tr').getBoundingClientRect().bottom < innerHeight`)) {
		t.Error("the answer is out of view")
	}
}

//go:build integration

package browser

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/drill"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// layoutProblems is a script that lists what a reader would have to scroll sideways or zoom in for.
const layoutProblems = `(() => {
	const found = [], root = document.documentElement;
	for (const e of [root, ...document.body.querySelectorAll('*')]) {
		const name = e.tagName + '.' + (e.getAttribute('class') ?? ''), style = getComputedStyle(e);
		const scrolls = e === root || ['auto', 'scroll'].includes(style.overflowX);
		if (scrolls && e.scrollWidth > e.clientWidth) found.push(name + ' scrolls sideways');
		if (e.getBoundingClientRect().right > root.clientWidth + 1) found.push(name + ' is off the screen');
		if (e.closest('.banner') && style.overflowY !== 'visible' && e.scrollHeight > e.clientHeight + 3) found.push(name + ' is clipped');
		if (e.tagName === 'text' && parseFloat(style.fontSize) * e.getScreenCTM().a < 11) found.push(name + ' is too small');
	}
	return [...new Set(found)].join(', ');
})()`

// checkWidths checks the layout on a phone, on tablets and on a desktop, which it leaves selected.
func (b *browser) checkWidths(t *testing.T, name string) {
	t.Helper()
	for _, width := range []int64{320, 390, 780, 860, 1280} {
		b.do(chromedp.EmulateViewport(width, 844))
		if problems := get(b, chromedp.Evaluate[string](layoutProblems)); problems != "" {
			t.Errorf("%s at %d px: %s", name, width, problems)
		}
		if width == 320 || width == 1280 {
			b.screenshot(t, fmt.Sprintf("%s-%d", name, width), "light")
		}
	}
}

func TestDrillReport(t *testing.T) {
	const ms = drill.Millis(time.Millisecond)
	long := strings.Repeat("n", 120)
	scenario := func(name string, v ...verify.Violation) *drill.Result {
		latency := drill.Latency{Acquires: 1234567, P50: ms * 123 / 100, P99: 106 * ms, Max: 12345 * ms}
		r := &drill.Result{
			Name: name, About: "stop and restart each node in turn, gracefully", Violations: v,
			Limits: drill.Limits{MedianGap: 600 * ms, MaxGap: 100 * ms, NoFailures: true}, MedianGap: 40 * ms, MaxGap: 106 * ms,
			Rounds: []drill.Round{{Fault: "stop " + long, Gap: 106 * ms}}, Before: latency, During: latency, After: latency,
			Faults: []drill.Window{{Fault: "stop " + long, From: 20000 * ms, To: 30000 * ms}},
		}
		for i := range 1110 {
			r.Grants = append(r.Grants, 100+i/20%7*5)
		}
		return r
	}
	report := &drill.Report{Nodes: []drill.Node{{Name: long, Addr: long + ":7420"}}, Scenarios: []*drill.Result{
		scenario("rolling-restart", verify.Violation{Check: "gap", Text: "the longest time without a grant is 106ms; the limit is 100ms"}),
		scenario("kill-all", verify.Violation{Check: "tokens", Key: long, Text: "two grants have the same token"}),
	}}
	var page bytes.Buffer
	if err := report.WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(page.Bytes()) }))
	t.Cleanup(server.Close)

	b := openBrowser(t)
	b.do(chromedp.Navigate(server.URL))
	b.shows("h1", "unsafe")
	b.shows("#rolling-restart", "slower than the budget")
	color := func(selector string) string {
		return get(b, chromedp.Evaluate[string](fmt.Sprintf(`getComputedStyle(document.querySelector(%q)).color`, selector)))
	}
	if slow := color("#rolling-restart span"); slow == color("#kill-all span") {
		t.Errorf("slow and unsafe are both %s", slow)
	}
	get(b, chromedp.Evaluate[bool](`document.querySelectorAll('details').forEach(d => d.open = true), true`))
	b.checkWidths(t, "report")
	b.checkClean()
}

func TestPrefixFieldIsUsableOnAPhone(t *testing.T) {
	node := clustertest.Start(t, 1).WaitLeader()
	b := openBrowser(t)
	b.do(chromedp.EmulateViewport(320, 640))
	const field = chromedp.CSS("input[name=prefix]")
	for _, page := range []string{"locks", "jobs", "history"} {
		b.do(chromedp.Navigate("http://"+node.Admin+"/"+page), chromedp.SendKeys(field, "billing/eur/"))
		if !get(b, chromedp.Evaluate[bool](`document.activeElement.scrollWidth <= document.activeElement.clientWidth`)) {
			t.Errorf("on %s, the field hides a part of the prefix", page)
		}
		b.screenshot(t, "prefix-"+page, "light")
	}
}

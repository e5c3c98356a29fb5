//go:build integration

// Package browser tests the status page and the drill report in headless Chromium. It is a separate
// module to keep chromedp out of the root go.mod.
package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/emulation"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// longest is the longest lease and wait of protocol version 1, in seconds. It outlasts a browser.
	longest     = 255
	browserLife = 4 * time.Minute
	// patience allows for a browser on a busy machine.
	patience = 90 * time.Second
)

// browser is one tab of a headless Chromium.
type browser struct {
	t   testing.TB
	ctx context.Context

	mu       sync.Mutex
	problems []string // guarded by mu; exceptions and console errors
}

func openBrowser(t *testing.T) *browser {
	t.Helper()
	path := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if p, err := exec.LookPath(name); err == nil {
			path = p
			break
		}
	}
	if path == "" {
		t.Skip("SKIPPED, the status page is not tested: no chromium is installed (Debian: apt-get install chromium)")
	}
	opts := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox, chromedp.WindowSize(1280, 1000),
		chromedp.IgnoreCertErrors, chromedp.Flag("host-resolver-rules", "MAP "+proxyName+" 127.0.0.1"), chromedp.WSURLReadTimeout(patience))
	alloc, cancel := chromedp.NewExecAllocator(context.Background(), opts...)
	t.Cleanup(cancel)
	ctx, cancelTab := context.WithTimeout(alloc, browserLife)
	t.Cleanup(cancelTab)
	ctx, _ = chromedp.NewContext(ctx)
	t.Cleanup(func() { _ = chromedp.Cancel(ctx) })
	b := &browser{t: t, ctx: ctx}
	if err := chromedp.Listen(ctx, b.record); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *browser) record(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		b.problems = append(b.problems, fmt.Sprintf("%+v", e.ExceptionDetails))
	case *cdplog.EventEntryAdded:
		b.problems = append(b.problems, e.Entry.Text)
	}
}

func (b *browser) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, actions...); err != nil {
		b.t.Fatal(err)
	}
}

// get runs an action for its result.
func get[T any](b *browser, action chromedp.Action[T]) T {
	b.t.Helper()
	v, err := chromedp.Run(b.ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return v
}

// enableScripts turns JavaScript on or off.
func (b *browser) enableScripts(run bool) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !run}); err != nil {
		b.t.Fatal(err)
	}
}

// text returns the visible text of an element.
func (b *browser) text(selector string) string {
	b.t.Helper()
	return get(b, chromedp.Evaluate[string](fmt.Sprintf(`document.querySelector(%q)?.innerText ?? ""`, selector)))
}

func (b *browser) shows(selector, want string) {
	b.t.Helper()
	clustertest.Within(b.t, patience, func() error {
		if got := b.text(selector); !strings.Contains(got, want) {
			return fmt.Errorf("%s shows %q, not %q", selector, got, want)
		}
		return nil
	})
}

// submit presses Enter in a form's field and waits until the next page has loaded.
func (b *browser) submit(field chromedp.CSS) {
	b.t.Helper()
	get(b, chromedp.Evaluate[bool](`window.submitted = true`))
	b.do(chromedp.SendKeys(field, kb.Enter))
	clustertest.Within(b.t, patience, func() error {
		// Evaluation fails while the document is being replaced.
		loaded, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](`!window.submitted && document.readyState === "complete"`))
		if err == nil && !loaded {
			err = errors.New("the next page has not loaded")
		}
		return err
	})
}

// screenshot saves an image of the whole page as a test artifact.
func (b *browser) screenshot(t *testing.T, name, scheme string) {
	t.Helper()
	media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, media); err != nil {
		t.Fatal(err)
	}
	png := get(b, chromedp.FullScreenshot(100))
	path := filepath.Join(t.ArtifactDir(), name+"-"+scheme+".png")
	if err := os.WriteFile(path, png, 0o644); err != nil {
		t.Fatal(err)
	}
	t.Log("screenshot:", path)
}

// checkAccessibleNames checks that every control, image and region has an accessible name.
func (b *browser) checkAccessibleNames() {
	b.t.Helper()
	tree, err := chromedp.Call(b.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil {
		b.t.Fatal(err)
	}
	seen := 0
	for _, n := range tree.Nodes {
		if n.Ignored || n.Role == nil {
			continue
		}
		role := strings.Trim(string(n.Role.Value), `"`)
		switch role {
		case "link", "button", "searchbox", "textbox", "image", "region":
			seen++
			if n.Name == nil || strings.Trim(string(n.Name.Value), `" `) == "" {
				b.t.Errorf("a %s has no name", role)
			}
		}
	}
	if seen < 8 {
		b.t.Errorf("only %d elements were checked", seen)
	}
}

func TestStatusPage(t *testing.T) {
	const search = chromedp.CSS("#prefix")
	// Long timeouts keep one leader throughout.
	c := clustertest.Start(t, 3, "--heartbeat-timeout", "5s", "--election-timeout", "5s", "--leader-lease-timeout", "5s")
	b := openBrowser(t)
	leader := c.WaitLeader()
	conn := leader.Dial()
	conn.Send(wire.Request{Op: wire.OpHello, Version: 1, Owner: 1, Text: []byte("billing/<b>host-7</b>")})
	conn.Expect(wire.OpHelloOK, 1)
	for i := range 12 {
		conn.Lock(fmt.Sprintf("invoices/2026/%02d", i+1), longest)
	}
	hot := "queue/<script>document.title='owned'</script>"
	conn.Lock(hot, longest)
	conn.Lock("cache/brief", 1)
	for i := range 7 {
		conn.Queue(hot, longest, 10, uint32(i+1))
	}
	conn.Queue("invoices/2026/01", longest, 10, 1)

	b.do(chromedp.Navigate("http://" + leader.Admin + "/"))
	b.shows(".health", leader.ID+" is the leader")
	b.shows(".events", "lease of cache/brief expired")
	b.shows("#stuck", hot)
	b.do(chromedp.Navigate("http://" + leader.Admin + "/locks"))
	b.shows("#locks", hot)
	b.shows("#locks", "billing/<b>host-7</b>")

	// The page refreshes itself, and preserves the input and the focus.
	b.do(chromedp.Focus(search), chromedp.SendKeys(search, "invoices/"))
	b.shows("#locks-title", "invoices/ 12")
	conn.Lock("invoices/2026/13", longest)
	b.shows("#locks", "invoices/2026/13")
	if text := b.text("#locks"); strings.Contains(text, "queue/") {
		t.Errorf("the search for invoices/ shows %s", text)
	}
	if focused := get(b, chromedp.Evaluate[string](`document.activeElement.id + "=" + document.activeElement.value`)); focused != "prefix=invoices/" {
		t.Errorf("the focus is on %q", focused)
	}
	get(b, chromedp.Evaluate[bool](`document.activeElement.select(), true`))
	b.do(chromedp.SendKeys(search, kb.Backspace))
	b.shows("#locks", hot)
	b.submit(search)
	b.shows("#locks", hot)
	b.checkAccessibleNames()
	b.screenshot(t, "leader", "light")
	b.screenshot(t, "leader", "dark")

	// The longest key and label, with nowhere to break a line, fit every screen.
	long := leader.Dial()
	long.Send(wire.Request{Op: wire.OpHello, Version: 1, Owner: 1, Text: []byte(strings.Repeat("L", wire.MaxLabelLen))})
	long.Expect(wire.OpHelloOK, 1)
	longKey := strings.Repeat("a", wire.MaxKeyLen)
	long.Lock(longKey, longest)
	long.Queue(longKey, longest, 10, 1)
	long.Lock(longKey[1:], 1)
	b.do(chromedp.Navigate("http://" + leader.Admin + "/"))
	b.shows(".events", longKey[:40])
	b.shows("#hot-title + table", longKey)
	b.checkWidths(t, "long")
	b.do(chromedp.Navigate("http://" + leader.Admin + "/?prefix=" + longKey))
	b.checkWidths(t, "search")
	b.do(chromedp.Navigate("http://" + leader.Admin + "/"))

	// A lost node appears in the health summary.
	lost := c.Others(leader)[0]
	lost.Kill()
	b.shows(".health", "If one more node fails, the cluster stops.")
	b.shows("#members", "unreachable")
	b.screenshot(t, "degraded", "light")
	b.checkWidths(t, "degraded")
	b.checkClean()

	// A follower's page, without JavaScript.
	other := c.Others(leader)[1]
	b.enableScripts(false)
	b.do(chromedp.Navigate("http://" + other.Admin + "/?prefix=invoices/"))
	body := get(b, chromedp.OuterHTML(chromedp.CSS("html")))
	for _, want := range []string{"This node is a follower", "invoices/2026/13", "Refresh</a>"} {
		if !strings.Contains(body, want) {
			t.Errorf("without script the page lacks %q", want)
		}
	}
	b.enableScripts(true)
	b.screenshot(t, "follower", "dark")
	b.checkClean()

	// When the node stops responding, the page reports that and keeps its content.
	b.do(chromedp.Navigate("http://" + other.Admin + "/locks"))
	other.Kill()
	b.shows("#lost", "is not responding")
	b.shows("#locks", "invoices/2026/13")
}

func TestStatusPageWithSeveralHolders(t *testing.T) {
	c := clustertest.Start(t, 1)
	node := c.WaitLeader()
	cl, err := client.Open(t.Context(), []string{node.Client}, client.WithLabel("worker-7"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	acquire := func(key string, opts ...client.AcquireOption) *client.Lock {
		t.Helper()
		l, err := cl.Acquire(t.Context(), key, append(opts, client.WithLease(2*time.Hour))...)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	acquire("db/primary", client.WithValue("<b>10.0.0.5</b>:5432"))
	for range 2 {
		acquire("gpus", client.WithLimit(4))
	}
	acquire("dataset", client.WithShared())
	if err := acquire("cron", client.WithLimit(wire.MaxLimit)).ReleaseAfter(t.Context(), time.Hour); err != nil {
		t.Fatal(err)
	}
	acquire("widest", client.WithValue(strings.Repeat("v", wire.MaxValueLen)))

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + node.Admin + "/locks"))
	for _, want := range []string{"value <b>10.0.0.5</b>:5432", "limit 4, slot 0", "limit 4, slot 1", "shared, slot 0", "still taken until"} {
		b.shows("#locks", want)
	}
	b.shows("footer", "longest lease 2h")
	b.checkWidths(t, "holders")
	b.checkClean()
}

// checkClean fails the test if the browser has logged a script error or a Content Security Policy
// violation.
func (b *browser) checkClean() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.problems) > 0 {
		b.t.Error(errors.New(strings.Join(b.problems, "\n")))
	}
}

func TestMain(m *testing.M) {
	code := clustertest.Main(m)
	if err := goleak.Find(); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

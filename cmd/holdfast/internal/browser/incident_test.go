//go:build integration

package browser

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// click presses a link or a button.
func (b *browser) click(selector string) {
	b.t.Helper()
	b.do(chromedp.Click(chromedp.CSS(selector)))
}

// banner waits for a text in the banner and in the tab's title, and checks how the data looks meanwhile.
func (b *browser) banner(want string, stale bool) {
	b.t.Helper()
	clustertest.Within(b.t, patience, func() error {
		text := b.text(".banner")
		title := get(b, chromedp.Evaluate[string](`document.title`))
		grey := get(b, chromedp.Evaluate[bool](`getComputedStyle(document.querySelector('main > :last-child')).filter !== 'none'`))
		if !strings.HasPrefix(strings.TrimSpace(text), want) || !strings.HasPrefix(title, want) || grey != stale {
			return fmt.Errorf("the banner is %q, the title %q, and grey is %v; want %q and %v", text, title, grey, want, stale)
		}
		return nil
	})
}

func TestPartitionWithAPageOpen(t *testing.T) {
	c := clustertest.StartProxied(t, 3)
	leader := c.WaitLeader()
	follower := c.Others(leader)[0]
	conn := leader.Dial()
	token := conn.Lock("job", longest)
	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + follower.Admin + "/history?key=job"))
	b.banner(leader.ID+" is the leader", false)
	b.shows("#history .kind.held", "held")

	c.Isolate(follower)
	conn.Release("job", token)
	b.banner("No quorum", true)
	b.shows("#history .kind.held", "last seen held")
	b.shows("header", "last heard from a leader")
	b.checkWidths(t, "partition")
	b.do(chromedp.EmulateViewport(390, 500))
	const inView = `scrollTo(0, 1e6), scrollY > 300 && document.querySelector('.banner h2').getBoundingClientRect().top === 0`
	if !get(b, chromedp.Evaluate[bool](inView)) {
		t.Error("the banner is out of view at the end of the page")
	}

	c.HealPaths()
	b.shows("#locks", "The key is free")
	b.banner(c.WaitLeader().ID+" is the leader", false)
	b.checkClean()
}

func TestPageOfAFrozenNode(t *testing.T) {
	c := clustertest.Start(t, 3)
	leader := c.WaitLeader()
	follower := c.Others(leader)[0]
	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + follower.Admin + "/locks"))
	b.click("#pause")
	b.banner("Updates are paused", true)
	b.click("#pause")
	b.banner(leader.ID+" is the leader", false)

	// Each step takes up to 5 s. The limit leaves room for a busy machine.
	promptly := func(want string) {
		t.Helper()
		start := time.Now()
		b.banner(want, true)
		took := time.Since(start)
		t.Logf("%s: after %v", want, took)
		if took > 12*time.Second {
			t.Errorf("%q took %v", want, took)
		}
	}
	follower.Pause()
	promptly("This node is not responding")
	b.screenshot(t, "silent", "light")
	for _, n := range c.Others(follower) {
		n.Kill()
	}
	follower.Continue()
	promptly("No quorum")
}

func TestLeadersPageAfterTheLeaderIsLost(t *testing.T) {
	c := clustertest.Start(t, 3)
	old := c.WaitLeader()
	old.Dial().Lock("jobs/a", longest)
	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + c.Others(old)[0].Admin + "/locks?prefix=jobs/"))
	b.click("#follower a")
	b.shows("header", "Node "+old.ID)

	old.Kill()
	leader := c.WaitLeader()
	b.shows(".health", leader.ID+" is the leader")
	b.shows("#error", "does not reach "+old.ID)
	b.checkWidths(t, "lost-leader")
	b.click("#error a")
	b.shows("#locks-title", "under jobs/ 1")
	b.shows("header", "Node "+leader.ID)

	// The error gives way to the page once its node is back, and the search works again.
	b.do(chromedp.Navigate("http://" + leader.Admin + "/nodes/" + old.ID + "/locks"))
	b.shows("#error", "does not reach "+old.ID)
	old.Start()
	b.shows("#locks", "jobs/a")
	get(b, chromedp.Evaluate[string](`document.getElementById('prefix').value = 'ü'.repeat(256)`))
	b.do(chromedp.SendKeys(chromedp.CSS("#prefix"), "x"))
	b.shows("#locks", "at most 512 bytes")
	b.shows(".banner", "is the leader")

	// The loss of the relaying node is not blamed on the node in the header.
	leader.Kill()
	b.banner("The node at "+leader.Admin+" is not responding", true)
}

func TestPastedCommandsEndTheGrant(t *testing.T) {
	c := clustertest.Start(t, 1)
	node := c.WaitLeader()
	bin := t.TempDir()
	if err := os.Symlink(clustertest.Binary(t), filepath.Join(bin, "holdfast")); err != nil {
		t.Fatal(err)
	}
	env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOLDFAST_ADMIN_ENDPOINTS=" + node.Admin}

	b := openBrowser(t)
	paste := func() *clustertest.Process {
		const copyCommand = `getSelection().selectAllChildren(document.querySelector('.command code')), getSelection().toString()`
		return clustertest.StartProcess(t, env, "/bin/sh", "-c", "exec "+get(b, chromedp.Evaluate[string](copyCommand)))
	}
	for _, key := range []string{"billing/run #1 (ü)", `--now  <b>'"\$(exit)` + " ", "\t\x1b\u202e" + strings.Repeat("W", 500)} {
		page := "http://" + node.Admin + "/history?key=" + url.QueryEscape(key)
		node.Dial().Lock(key, longest)
		b.do(chromedp.Navigate(page))
		paste() // it waits for the end of the lease
		b.shows("#locks", "still taken until")
		if selected := get(b, chromedp.Evaluate[string](`getSelection().toString()`)); strings.Contains(selected, "break --now") {
			t.Errorf("the selection has turned into %s", selected)
		}
		if len(key) > 500 {
			b.checkWidths(t, "broken")
		}

		if code := paste().Wait(patience); code != 0 {
			t.Errorf("%q: exit code %d with --now", key, code)
		}
		b.do(chromedp.Navigate(page))
		b.shows("#locks", "The key is free")
	}
}

func TestPauseOfGrantsAndThenALostQuorum(t *testing.T) {
	c := clustertest.Start(t, 3)
	leader := c.WaitLeader()
	for key, command := range map[string]string{"reports/nightly": "true", "billing/backup": "false"} {
		c.CLI("lock", key, "--", command).Wait(patience)
	}
	if code := c.CLI("pause", "1h").Wait(patience); code != 0 {
		t.Fatalf("pause: exit code %d", code)
	}

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + leader.Admin + "/jobs"))
	b.shows("#grant-pause", "Grants are paused until 20")
	b.shows("#jobs tbody tr", "failed with exit code 1")
	b.checkAccessibleNames()
	b.checkWidths(t, "paused")

	for _, n := range c.Others(leader) {
		n.Kill()
	}
	b.banner("No quorum", true)
	b.shows("#grant-pause", "does not run down")
	b.checkWidths(t, "paused-without-quorum")
	b.checkClean()
}

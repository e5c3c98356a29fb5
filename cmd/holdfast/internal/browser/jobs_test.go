//go:build integration

package browser

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// runJob runs "holdfast lock" with the arguments, and expects an exit code.
func runJob(t *testing.T, c *clustertest.Cluster, want int, args ...string) {
	t.Helper()
	if code := c.CLI(append([]string{"lock"}, args...)...).Wait(patience); code != want {
		t.Fatalf("lock %q: exit code %d, want %d", args, code, want)
	}
}

// pointAt moves the pointer onto the first link of a key. It returns a function that fails the test if that key has moved away.
func (b *browser) pointAt(key string) (checkStays func(after string)) {
	b.t.Helper()
	const corner = `(box => [box.x + 5, box.bottom - 2])(document.querySelector('[data-row] a[href$="key=%s"]').getBoundingClientRect())`
	at := get(b, chromedp.Evaluate[[2]float64](fmt.Sprintf(corner, key)))
	b.do(chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, at[0], at[1]))
	b.shows("tr:hover", key)

	return func(after string) {
		b.t.Helper()
		got := get(b, chromedp.Evaluate[string](fmt.Sprintf(`document.elementFromPoint(%f, %f).innerText`, at[0], at[1])))
		if got != key {
			b.t.Errorf("after %s, the pointer is on %.40q instead of %q", after, got, key)
		}
	}
}

func TestJobStaysUnderThePointer(t *testing.T) {
	c := clustertest.Start(t, 1)
	node := c.WaitLeader()
	for _, key := range []string{"job-a", "job-b", "job-c", "job-d"} {
		runJob(t, c, 0, key, "--", "true")
	}

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + node.Admin + "/jobs"))
	checkStays := b.pointAt("job-b")

	// First another job moves to the top, and then the one under the pointer would.
	for i, key := range []string{"job-d", "job-b"} {
		code := i + 1
		runJob(t, c, code, key, "--", "sh", "-c", fmt.Sprint("exit ", code))
		b.shows("#jobs", fmt.Sprint("exit code ", code))
		checkStays("a failure of " + key)
	}

	b.do(chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, 0, 0))
	b.shows("#jobs tbody tr", "job-b")
	b.checkAccessibleNames()
	b.checkWidths(t, "jobs")
	b.checkClean()
}

func TestGrantStaysUnderThePointer(t *testing.T) {
	c := clustertest.Start(t, 1)
	node := c.WaitLeader()
	conn := node.Dial()
	b := openBrowser(t)
	for _, key := range []string{"ended-a", "ended-b", "ended-c"} {
		conn.Release(key, conn.Lock(key, longest))
	}

	b.do(chromedp.Navigate("http://" + node.Admin + "/history?limit=3"))
	checkStays := b.pointAt("ended-b")
	for _, key := range []string{"ended-d", "ended-e", "ended-f"} { // the second one pushes it off the page
		conn.Release(key, conn.Lock(key, longest))
		b.shows("#history", key)
		checkStays("the end of " + key)
	}

	token := conn.Lock("held-b", longest)
	b.do(chromedp.Navigate("http://" + node.Admin + "/locks"))
	checkStays = b.pointAt("held-b")
	conn.Lock("held-a", longest)
	conn.Release("held-b", token)
	b.shows("#locks", "no longer on this page")
	checkStays("its release")
	b.checkClean()
}

// The page is shorter than the window, so it has no room to scroll in either direction.
func TestJobStaysUnderThePointerWhileARowAboveChangesItsHeight(t *testing.T) {
	c := clustertest.Start(t, 1)
	node := c.WaitLeader()
	severalLines := strings.Repeat("long ", 50)
	runJob(t, c, 0, "job-a", "--label", severalLines, "--", "true")
	runJob(t, c, 0, "job-b", "--", "true")
	runJob(t, c, 0, "job-c", "--", "true")

	b := openBrowser(t)
	for _, label := range []string{"short", severalLines} {
		b.do(chromedp.Navigate("http://" + node.Admin + "/jobs"))
		checkStays := b.pointAt("job-b")
		runJob(t, c, 0, "job-a", "--label", label, "--", "true")
		b.shows("#jobs", label[:4])
		checkStays("a run with the label " + label[:4])
	}
	b.checkClean()
}

// A forgotten job leaves the page in the same way as one that moves to another page of a long list.
func TestJobThatLeavesThePageStaysUnderThePointer(t *testing.T) {
	c := clustertest.Start(t, 1)
	node := c.WaitLeader()
	for _, key := range []string{"job-a", "job-b", "other"} {
		runJob(t, c, 0, key, "--label", strings.Repeat("long ", 50), "--", "true") // the rows are taller than a line
	}

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + node.Admin + "/jobs"))
	checkStays := b.pointAt("job-b")
	if code := c.CLI("jobs", "job-b", "--forget").Wait(patience); code != 0 {
		t.Fatalf("jobs --forget: exit code %d", code)
	}
	b.shows("#jobs-title", "2")
	checkStays("the job has left the page")
	if row := b.text("[data-row=job-b]"); strings.Contains(row, "succeeded") {
		t.Errorf("the row still shows a result that may be out of date: %q", row)
	}

	// A search shows only its matches, wherever the pointer rests.
	b.do(chromedp.SendKeys(chromedp.CSS("#prefix"), "o"))
	b.shows("#jobs-title", "under o")
	if rows := b.text("#jobs tbody"); strings.Contains(rows, "job-") {
		t.Errorf("the search shows %q", rows)
	}
	b.checkClean()
}

func TestPagesOfAScheduledJob(t *testing.T) {
	c := clustertest.Start(t, 3)
	node := c.WaitLeader()
	runJob(t, c, 0, "nightly", "--once", "20h", "--", "true")
	node.Dial().Lock("stuck", longest)

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + node.Admin + "/"))
	b.shows("#stuck", "stuck")
	if text := b.text("#stuck"); strings.Contains(text, "nightly") {
		t.Errorf("the marker is shown as stuck: %s", text)
	}
	b.checkWidths(t, "overview")
	b.do(chromedp.Navigate("http://" + node.Admin + "/history?key=nightly.holdfast-once"))
	b.shows("#locks", "the job will run again")
	b.checkWidths(t, "marker")
	b.do(chromedp.Navigate("http://" + node.Admin + "/history?key=nightly"))
	b.shows("#job", "succeeded")
	b.checkAccessibleNames()
	b.checkWidths(t, "job")

	// A node that starts alone does not know how the job has fared since.
	for _, n := range c.Nodes {
		n.Kill()
	}
	node.Start()
	b.do(chromedp.Navigate("http://" + node.Admin + "/jobs"))
	b.shows("#jobs", "has not replayed its log")
	b.checkWidths(t, "alone")
	c.Others(node)[0].Start()
	b.shows("#jobs tbody", "succeeded")
}

// writeUntilSnapshot fills the log until the leader has a snapshot that is 100 entries ahead of its present state.
func writeUntilSnapshot(t *testing.T, leader *clustertest.Node) {
	t.Helper()
	status, err := leader.Status()
	if err != nil {
		t.Fatal(err)
	}

	conn := leader.Dial()
	clustertest.Within(t, patience, func() error {
		for range 10 {
			conn.Release("filler", conn.Lock("filler", longest))
		}
		entries, _ := os.ReadDir(filepath.Join(leader.Dir, "snapshots")) // it is empty or missing at first
		for _, e := range entries {
			var term, index uint64
			_, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index)
			if err == nil && index > status.AppliedIndex+100 {
				return nil
			}
		}
		return errors.New("the leader has no new snapshot")
	})
}

// A node that has joined from a snapshot does not know when the job began.
func TestAgeOfARunningJobOnAReplacedNode(t *testing.T) {
	c := clustertest.Start(t, 3, "--snapshot-interval", "100ms", "--snapshot-threshold", "20", "--trailing-logs", "64")
	leader := c.WaitLeader()
	runJob(t, c, 0, "nightly", "--label", "yesterday", "--", "true")
	c.CLI("lock", "nightly", "--label", "tonight", "--", "sleep", "600")

	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + leader.Admin + "/jobs"))
	b.shows("#jobs tbody", "running for")
	b.shows("#jobs tbody", "tonight")
	if text := b.text("#jobs tbody"); strings.Contains(text, "at least") {
		t.Errorf("the leader knows the age, but shows %q", text)
	}

	// A node compacts its log after a snapshot, so the second one shows that the job's grant has left the log.
	writeUntilSnapshot(t, leader)
	writeUntilSnapshot(t, leader)

	replaced := c.Others(leader)[0]
	replaced.Kill()
	replaced.WipeDisk()
	replaced.Start()
	c.WaitReady()
	b.do(chromedp.Navigate("http://" + replaced.Admin + "/jobs"))
	b.shows("#jobs tbody", "running for at least")
	b.checkWidths(t, "replaced")
}

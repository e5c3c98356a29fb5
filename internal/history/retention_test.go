package history

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
)

// endTogether ends grants of the identities loud and quiet in one entry of a stream.
func (n *node) endTogether(stream, loud, quiet int) {
	var ops []fsm.Op
	for i, identity := range append(slices.Repeat([]string{"loud"}, loud), slices.Repeat([]string{"quiet"}, quiet)...) {
		ops = append(ops, grant(fmt.Sprintf("%s/%0300d", identity, i)))
		ops[i].Identity = identity
	}
	for i, o := range n.apply(ops...) {
		ops[i] = end(fsm.KindRelease, ops[i].Key, o.Token)
		if stream == expiredStream {
			ops[i].Kind = fsm.KindExpire
		}
	}
	time.Sleep([streamCount]time.Duration{longStream: time.Second, expiredStream: time.Minute}[stream])
	if stream == brokenStream {
		ops = slices.Insert(ops, 0, fsm.BreakNote("ops", len(ops)))
	}
	n.apply(ops...)
	synctest.Wait()
}

// rowByRow returns the rows under a prefix, from pages of one row.
func (n *node) rowByRow(prefix string) (all Page) {
	gaps := 0
	for q := (Query{Prefix: prefix, Limit: 1}); ; {
		page := n.query(q)
		gaps += len(page.Gaps)
		if all.Rows = append(all.Rows, page.Rows...); page.Next == "" {
			if want := len(n.query(Query{Prefix: prefix}).Gaps); gaps != want {
				n.t.Errorf("the pages have %d gaps, want %d", gaps, want)
			}
			return all
		}
		q.Before, _ = ParseCursor(page.Next)
	}
}

func TestFullQueueSparesOtherIdentities(t *testing.T) {
	const rounds, loud = 30, 500
	for stream := range streamCount {
		withNode(t, func(n *node) {
			n.stop()
			hung := make(chan struct{})
			n.cfg.MaxBytes, n.cfg.measureDisk = MinBytes*2, func(string) advisory.Disk { <-hung; return advisory.Disk{} }
			n.start()
			for range rounds {
				n.endTogether(stream, loud, 1)
			}
			page, dropped := n.query(Query{Prefix: "loud/"}), int(n.rec.Stats().Dropped)
			if dropped == 0 || len(page.Rows)+dropped != rounds*loud || len(page.Gaps) != 1 || !page.Gaps[0].Partial {
				t.Errorf("stream %d: %d rows, %d dropped, gaps %+v", stream, len(page.Rows), dropped, page.Gaps)
			}
			want := n.describe(n.rowByRow("quiet/"))
			close(hung)
			synctest.Wait()
			for restarts := range 6 { // the rows reach a segment, and then an archive
				n.takeSnapshot()
				n.stop()
				n.start()
				if got := n.describe(n.rowByRow("quiet/")); len(want) != rounds || !slices.Equal(got, want) {
					t.Fatalf("stream %d: %d rows of %d, and %d after restart %d", stream, len(want), rounds, len(got), restarts)
				}
				n.endTogether(stream, loud, 0)
			}
		})
	}
}

func TestFloodSparesOtherIdentities(t *testing.T) {
	for stream := range streamCount {
		withNode(t, func(n *node) {
			for range 3 {
				n.endTogether(stream, 20, 2)
			}
			want := n.describe(n.query(Query{Prefix: "quiet/"}))
			for range 3 {
				for range 20 {
					n.endTogether(stream, 50, 0)
				}
				n.takeSnapshot()
				n.stop()
				n.start()
			}
			got := n.rowByRow("quiet/")
			if len(want) != 6 || !slices.Equal(n.describe(got), want) {
				t.Errorf("stream %d: %q, want %q", stream, n.describe(got), want)
			}
			size := int64(0)
			for _, data := range n.files() {
				size += int64(len(data))
			}
			loud := n.query(Query{Prefix: "loud/"})
			if size != n.rec.Stats().Bytes || size > MinBytes/16*streamKinds[stream].sixteenths+1000 || len(loud.Gaps) != 1 || !loud.Gaps[0].Partial {
				t.Errorf("stream %d: %d bytes, %+v, gaps %+v", stream, size, n.rec.Stats(), loud.Gaps)
			}
			if Discard(n.cfg.Dir); len(n.files()) > 0 {
				t.Error("Discard left files")
			}
		})
	}
}

func TestTruncationLosesNoLaterRows(t *testing.T) {
	for _, size := range []int64{0, 20, 50} {
		withNode(t, func(n *node) {
			n.hold("cut", time.Minute)
			time.Sleep(5 * time.Second)
			check(t, os.Truncate(filepath.Join(n.cfg.Dir, segmentName(expiredStream, segment{})), size))
			n.hold("kept", time.Minute)
			time.Sleep(5 * time.Second)
			n.expect(Query{}, "kept 1m5s..2m5s expired", "gap ?..1m5s no records of expiries")
		})
	}
}

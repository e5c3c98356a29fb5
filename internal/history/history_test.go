package history

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
)

var update = flag.Bool("update", false, "write the fixture of a format that has none")

// endInEveryWay leaves a row of every kind, with every optional field.
func endInEveryWay(n *node) {
	n.hold("short", 999*time.Millisecond)
	n.hold("long", time.Second+time.Millisecond)
	n.hold("expired", time.Minute)
	n.acquire("replaced")
	seat, reader := grant("seats"), grant("read")
	seat.Limit, seat.Identity, reader.Limit = 3, "billing", fsm.Unlimited
	time.Sleep(30 * time.Second)
	got := n.apply(seat, seat, seat, reader, grant("cron"), grant("old-leader"), grant("cut"))
	delay := func(key string, o fsm.Outcome) fsm.Op {
		return fsm.Op{Kind: fsm.KindRelease, Key: key, Token: o.Token, Delay: 5 * time.Second}
	}
	time.Sleep(30 * time.Second)
	n.apply(grant("replaced"), fsm.BreakNote("ops from 10.0.0.9:1", 3), end(fsm.KindRelease, "seats", 1),
		end(fsm.KindRelease, "seats", got[0].Token), end(fsm.KindRelease, "seats", got[1].Token), end(fsm.KindRelease, "seats", got[2].Token))
	n.apply(fsm.BreakNote("nobody", 5)) // a note does not reach into the next entry
	n.apply(end(fsm.KindRelease, "read", got[3].Token), delay("cron", got[4]), delay("old-leader", got[5]), delay("cut", got[6]))
	time.Sleep(time.Second)
	n.apply(end(fsm.KindBreak, "old-leader", got[5].Token), fsm.BreakNote("ops", 1), end(fsm.KindBreak, "cut", got[6].Token))
	time.Sleep(5 * time.Second)
	n.apply(end(fsm.KindExpire, "cron", got[4].Token))
}

var everyWay = []string{
	"cut 1m32s..2m3s broken by ops, during a delayed release of 5s",
	"old-leader 1m32s..2m3s broken, during a delayed release of 5s",
	"cut 1m32s..2m2s released with a delay of 5s",
	"old-leader 1m32s..2m2s released with a delay of 5s",
	"cron 1m32s..2m2s released with a delay of 5s",
	"read 1m32s..2m2s released",
	"seats 1m32s..2m2s released",
	"seats 1m32s..2m2s broken by ops from 10.0.0.9:1",
	"seats 1m32s..2m2s broken by ops from 10.0.0.9:1",
	"replaced 1m2s..2m2s expired",
	"expired 2s..1m2s expired",
	"long 999ms..2s released",
	"short 0s..999ms released",
}

func TestEndings(t *testing.T) {
	withNode(t, func(n *node) {
		endInEveryWay(n)
		n.expect(Query{}, everyWay...)
	})
}

func TestFilters(t *testing.T) {
	withNode(t, func(n *node) {
		n.hold("a", time.Second/2)
		n.hold("ab", time.Minute)
		n.hold("ba", 2*time.Second)
		a, ab, ba := "a 0s..500ms released", "ab 500ms..1m0.5s expired", "ba 1m0.5s..1m2.5s released"
		at := func(s time.Duration) time.Time { return n.began.Add(s * time.Second) }
		n.expect(Query{Key: "a"}, a)
		n.expect(Query{Prefix: "a"}, ab, a)
		n.expect(Query{Since: at(30), Until: at(31)}, ab) // held then, although it neither began nor ended then
		n.expect(Query{Since: at(61)}, ba)
		n.expect(Query{Until: at(0)}, a)
		n.expect(Query{Ended: Released}, ba, a)
		n.expect(Query{Ended: Expired}, ab)
		n.expect(Query{Ended: Broken})
		n.expect(Query{Visible: func(key string) bool { return key == "ba" }, Limit: 1}, ba)
	})
}

func TestPeriodIncludesReleaseDelays(t *testing.T) {
	withNode(t, func(n *node) {
		n.apply(fsm.Op{Kind: fsm.KindRelease, Key: "cron", Token: n.acquire("cron"), Delay: time.Hour})
		n.expect(Query{Since: n.began.Add(59 * time.Minute)}, "cron 0s..0s released with a delay of 1h0m0s")
		n.expect(Query{Since: n.began.Add(61 * time.Minute)})
	})
}

func TestDelaysHaveTheFormatOfDurations(t *testing.T) {
	for _, ended := range []string{Released, Broken} {
		if got := (Row{Ended: ended, DelayMS: 599_805}).Outcome(); !strings.HasSuffix(got, " 9m59s") {
			t.Errorf("the outcome is %q, want a delay of 9m59s", got)
		}
	}
}

// TestFixture pins the format. The files in testdata/v1 must stay readable when another format is added.
func TestFixture(t *testing.T) {
	withNode(t, func(n *node) {
		endInEveryWay(n)
		n.takeSnapshot()
		rows, err := json.MarshalIndent(n.query(Query{}), "", " ")
		check(t, err)
		n.stop()
		written := n.files()
		delete(written, jobsFile) // TestResultsFixture has it
		if *update {
			writeFiles(t, "testdata/v1", written)
			check(t, os.WriteFile("testdata/v1.json", append(rows, '\n'), 0o644))
		}
		fixture := readFiles(t, "testdata/v1")
		if !slices.Equal(slices.Sorted(maps.Keys(fixture)), slices.Sorted(maps.Keys(written))) ||
			!maps.EqualFunc(fixture, written, func(a, b []byte) bool { return bytes.Equal(rowBytes(a), rowBytes(b)) }) {
			t.Error("the files differ from testdata/v1: another format needs another suffix")
		}
		n.setFiles(fixture)
		n.start()
		got, _ := json.MarshalIndent(n.query(Query{}), "", " ")
		if want, _ := os.ReadFile("testdata/v1.json"); string(got)+"\n" != string(want) {
			t.Errorf("the fixture reads as\n%s", got)
		}
		held, _ := n.table.Lookup("replaced")
		if g := n.rec.Held(held); g.StartedAt == nil || g.StartedAt.Sub(n.began) != 122*time.Second {
			t.Errorf("the grant in the snapshot is %+v", g)
		}
	})
}

// rowBytes returns a segment's rows, or all of another file. Where a block ends depends on the writer's timer.
func rowBytes(file []byte) (rows []byte) {
	blocks, size := parseBlocks(file)
	for _, b := range blocks {
		rows = append(rows, b.entries...)
	}
	return append(rows, file[size:]...)
}

// TestRestarts compares a node that is stopped and killed at random with the record of what was done.
func TestRestarts(t *testing.T) {
	for seed := range uint64(4) {
		withNode(t, func(n *node) {
			random := rand.New(rand.NewPCG(seed, 0))
			var want []string
			tokens, starts := map[string]uint64{}, map[string]time.Duration{}
			for range 150 {
				time.Sleep(time.Duration(random.IntN(400)) * time.Millisecond)
				switch key, step := fmt.Sprint("k", random.IntN(5)), random.IntN(20); {
				case step == 0:
					n.stop()
					n.start()
				case step == 1:
					n.crash()
					n.start()
				case step == 2:
					n.takeSnapshot()
				case tokens[key] == 0:
					tokens[key], starts[key] = n.acquire(key), time.Since(n.began)
				default:
					n.apply(end(fsm.KindRelease, key, tokens[key]))
					want, tokens[key] = append(want, fmt.Sprintf("%s %v..%v released", key, starts[key], time.Since(n.began))), 0
				}
			}
			slices.Reverse(want)
			n.expect(Query{}, want...)
		})
	}
}

func TestInstalledSnapshotIsAGap(t *testing.T) {
	withNode(t, func(n *node) {
		n.hold("before", time.Second)
		early := n.acquire("early")
		n.takeSnapshot()
		behind := n.files()
		n.hold("missed", 2*time.Second)
		late := n.acquire("late")
		n.takeSnapshot()
		n.stop()
		n.setFiles(behind)
		n.start()
		n.expect(Query{}, "gap 1s..3s no records", "before 0s..1s released")
		time.Sleep(time.Second)
		n.apply(end(fsm.KindRelease, "early", early), end(fsm.KindRelease, "late", late))
		n.stop()
		n.start()
		n.expect(Query{}, "late ?..4s released", "early 1s..4s released", "gap 1s..3s no records", "before 0s..1s released")
		n.expect(Query{Key: "missed"}, "gap 1s..3s no records")
		n.expect(Query{Key: "missed", Since: time.Now()})
	})
}

func TestFloodDisplacesOnlyShortLocks(t *testing.T) {
	withNode(t, func(n *node) {
		endInEveryWay(n)
		for range 8 {
			n.flood(5)
			n.takeSnapshot()
			size := 0
			for _, data := range n.files() {
				size += len(data)
			}
			if stats := n.rec.Stats(); size > MinBytes || stats != (Stats{Bytes: int64(size)}) {
				t.Fatalf("%d bytes on disk, and %+v", size, stats)
			}
		}
		lines := n.describe(n.query(Query{}))
		rest := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return strings.HasPrefix(line, "flood/") })
		if !slices.Equal(rest[1:], everyWay[:len(everyWay)-1]) || !strings.HasPrefix(rest[0], "gap ?..") || !strings.HasSuffix(rest[0], "releases within 1 s") {
			t.Errorf("after the flood:\n%s", strings.Join(rest, "\n"))
		}
		var paged []string
		for q := (Query{Limit: 333}); ; {
			page := n.query(q)
			if paged = append(paged, n.describe(page)...); page.Next == "" {
				break
			}
			q.Before, _ = ParseCursor(page.Next)
		}
		if !slices.Equal(paged, lines) {
			t.Errorf("the pages have %d lines, and one query has %d or others", len(paged), len(lines))
		}
	})
}

// TestDamage checks that whatever happens to a file, each row is shown as it was or lies within a gap.
func TestDamage(t *testing.T) {
	withNode(t, func(n *node) {
		endInEveryWay(n)
		n.takeSnapshot()
		whole, files := n.query(Query{}), n.files()
		for name, data := range files {
			damaged := [][]byte{nil, make([]byte, len(data))}
			for i := 0; i < len(data); i += 61 {
				flipped := slices.Clone(data)
				flipped[i] ^= 0x40
				damaged = append(damaged, data[:i], flipped)
			}
			for _, content := range damaged {
				n.stop()
				files[name] = content
				n.setFiles(files)
				n.start()
				got := n.query(Query{})
				kept := slices.DeleteFunc(slices.Clone(whole.Rows), func(row Row) bool {
					return !slices.ContainsFunc(got.Rows, func(r Row) bool { return r.at == row.at }) && slices.ContainsFunc(got.Gaps, func(g Gap) bool {
						return (g.From == nil || !g.From.After(row.EndedAt)) && !g.To.Before(row.EndedAt)
					})
				})
				if !slices.Equal(n.describe(Page{Rows: kept}), n.describe(Page{Rows: got.Rows})) {
					t.Fatalf("with %s as %x:\n%s", name, content, strings.Join(n.describe(got), "\n"))
				}
			}
			files[name] = data
		}
	})
}

func TestFailingDiskLeavesAGap(t *testing.T) {
	withNode(t, func(n *node) {
		check(t, os.WriteFile(n.cfg.Dir, nil, 0o600)) // no directory can be created
		n.hold("lost", time.Minute)
		time.Sleep(5 * time.Second)
		n.hold("lost", time.Minute)
		time.Sleep(5 * time.Second)
		check(t, os.Remove(n.cfg.Dir))
		n.hold("kept", time.Minute)
		n.expect(Query{}, "kept 2m10s..3m10s expired", "gap ?..2m10s no records of expiries")
		n.stop()
		if n.rec.Stats().Dropped != 2 || !strings.Contains(n.warnings.String(), "cannot write the lock history") {
			t.Errorf("%+v, and the log has %s", n.rec.Stats(), &n.warnings)
		}
	})
}

func TestDeletedFilesLeaveAGap(t *testing.T) {
	withNode(t, func(n *node) {
		n.hold("deleted", time.Minute)
		time.Sleep(5 * time.Second)
		check(t, os.RemoveAll(n.cfg.Dir))
		n.hold("kept", time.Minute)
		time.Sleep(5 * time.Second)
		n.expect(Query{}, "kept 1m5s..2m5s expired", "gap ?..1m5s no records of expiries")
	})
}

func TestHungDiskBlocksNothing(t *testing.T) {
	withNode(t, func(n *node) {
		n.stop()
		hung := make(chan struct{})
		n.cfg.MaxBytes, n.cfg.measureDisk = MaxBytes, func(string) advisory.Disk { <-hung; return advisory.Disk{} }
		n.start()
		n.flood(170)
		n.hold("expired", time.Minute)
		n.takeSnapshot()
		n.expect(Query{Ended: Expired}, "expired 170ms..1m0.17s expired")
		if queued := n.rec.streams[shortStream].queued; queued > maxQueueBytes+2*blockBytes {
			t.Errorf("%d bytes are queued", queued)
		}
		close(hung)
		synctest.Wait()
		page, dropped := n.query(Query{Prefix: "flood/"}), int(n.rec.Stats().Dropped)
		if dropped == 0 || len(page.Rows)+dropped != 170*200 || len(page.Gaps) != 1 {
			t.Errorf("%d rows, %d dropped, gaps %v", len(page.Rows), dropped, page.Gaps)
		}
	})
}

func TestLowerLimitsShrinkTheFiles(t *testing.T) {
	withNode(t, func(n *node) {
		restart := func(maxBytes, disk int64) int64 {
			n.takeSnapshot()
			n.stop()
			n.cfg.MaxBytes, n.cfg.measureDisk = maxBytes, func(string) advisory.Disk {
				free := disk
				for _, data := range readFiles(t, n.cfg.Dir) {
					free -= int64(len(data))
				}
				return advisory.Disk{Bytes: &free}
			}
			n.start()
			synctest.Wait()
			return n.rec.Stats().Bytes
		}
		n.stop()
		n.cfg.MaxBytes = 4 * MinBytes
		n.start()
		n.flood(30)
		if size := restart(MinBytes, 1<<40); size > MinBytes*3/8+1000 || size < MinBytes/4 {
			t.Errorf("%d bytes after the limit was lowered", size)
		}
		if size := restart(MinBytes, 400<<10); size > 200<<10 {
			t.Errorf("%d bytes on a disk with room for 400 KiB", size)
		}
	})
}

func TestDiscardSparesOtherFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "history")
	files := readFiles(t, "testdata/v1")
	files["notes.txt"], files["long-00000000000000000000.v2"] = nil, nil
	writeFiles(t, dir, files)
	Discard(dir)
	if left := readFiles(t, dir); len(left) != 2 {
		t.Errorf("left: %v", slices.Collect(maps.Keys(left)))
	}
}

func TestStartsAreForgotten(t *testing.T) {
	withNode(t, func(n *node) {
		n.acquire("held")
		for range 1000 {
			n.hold("brief", time.Millisecond)
		}
		if runs := len(n.rec.starts.runs); runs != 1 {
			t.Errorf("%d runs for one grant", runs)
		}
	})
}

func FuzzRows(f *testing.F) {
	f.Add([]byte{1, 1, 4, hasHeld, 1, 0, 1})
	f.Fuzz(func(_ *testing.T, entries []byte) {
		(&block{entries: entries}).eachRow(func(r *rawRow) { r.row(Released, Cursor{}) })
	})
}

func TestAgeIgnoresThisNodesWallClock(t *testing.T) {
	for _, skew := range []time.Duration{-time.Hour, time.Hour} {
		withNode(t, func(n *node) {
			n.skew = skew
			token := n.acquire("a")
			time.Sleep(5 * time.Second)
			age, known := n.rec.Age(token)
			heldMS := *n.rec.Held(fsm.Grant{Token: token}).DurationMS
			if !known || age != 5*time.Second || heldMS != 5000 {
				n.t.Errorf("with the leader's clock off by %v, a grant of 5s has the ages %v and %d ms", skew, age, heldMS)
			}
		})
	}
}

// A break that ends a delay has a row of its own. The row that began the delay no longer reaches a later period.
func TestPeriodExcludesCutDelays(t *testing.T) {
	for _, graceful := range []bool{false, true} {
		withNode(t, func(n *node) {
			delay := func(key string) uint64 {
				ops := []fsm.Op{{Kind: fsm.KindRelease, Key: key, Token: n.acquire(key), Delay: time.Hour}}
				if graceful {
					ops = slices.Insert(ops, 0, fsm.BreakNote("ops", 1))
				}
				n.apply(ops...)
				return ops[len(ops)-1].Token
			}
			cut := delay("cut")
			delay("uncut")
			time.Sleep(time.Minute)
			n.apply(end(fsm.KindBreak, "cut", cut))
			n.flood(3) // the rows are in different blocks
			n.hold("cut", time.Second)

			for since, want := range map[time.Duration]int{0: 2, time.Minute: 2, time.Minute + time.Millisecond: 0} {
				got := map[string]int{}
				for q := (Query{Since: n.began.Add(since), Limit: 50}); ; {
					page := n.query(q)
					for _, row := range page.Rows {
						if row.DelayMS > 0 {
							got[row.Key]++
						}
					}
					if q.Before, _ = ParseCursor(page.Next); page.Next == "" {
						break
					}
				}
				if got["cut"] != want || got["uncut"] != 1 {
					t.Errorf("graceful %t, since %v: the rows with a delay are %v", graceful, since, got)
				}
			}
			if rows := n.query(Query{Key: "cut", Ended: Released, Since: n.began.Add(61 * time.Second)}).Rows; len(rows) != 1 {
				t.Errorf("graceful %t: the releases after the break are %+v", graceful, rows)
			}
		})
	}
}

func TestPeriodCountsItsOlderRows(t *testing.T) {
	withNode(t, func(n *node) {
		n.hold("before", time.Second)
		time.Sleep(time.Second)
		since := time.Now()
		n.flood(10)
		n.hold("expired", time.Minute)
		for _, limit := range []int{1, 150, 2001} {
			page := n.query(Query{Since: since, Until: time.Now(), Limit: limit})
			if len(page.Rows) != limit || page.MoreRows != 2001-limit || page.Rows[0].Key != "expired" {
				t.Errorf("limit %d: %d rows, and %d more", limit, len(page.Rows), page.MoreRows)
			}
		}
	})
}

package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// Cursor is a place in the history, and the same on every node. The zero Cursor is after the newest row.
type Cursor struct{ index, rank uint64 }

func (c Cursor) compare(d Cursor) int {
	return cmp.Or(cmp.Compare(c.index, d.index), cmp.Compare(c.rank, d.rank))
}

func (c Cursor) String() string { return fmt.Sprintf("%d-%d", c.index, c.rank) }

// ParseCursor parses Page.Next.
func ParseCursor(text string) (Cursor, error) {
	first, second, _ := strings.Cut(text, "-")
	index, err1 := strconv.ParseUint(first, 10, 64)
	rank, err2 := strconv.ParseUint(second, 10, 64)
	return Cursor{index, rank}, errors.Join(err1, err2)
}

// Query selects rows. Zero fields select everything, except that Limit must be positive.
type Query struct {
	Key, Prefix  string
	Since, Until time.Time // the grant was held at some time in this period
	Ended        string
	RunsOnly     bool // omit skips, and the keys that HidesKey names unless they were broken
	Visible      func(key string) bool
	Before       Cursor
	Limit        int
}

// HidesKey reports whether key is a marker of --once that the query omits. One that the query names is shown.
func (q Query) HidesKey(key string) bool {
	return q.RunsOnly && q.Key == "" && strings.HasSuffix(key, jobs.MarkerSuffix)
}

// Query returns the newest matching rows, and the gaps among them. It fails only when ctx ends.
func (r *Recorder) Query(ctx context.Context, q Query) (Page, error) {
	s := newSearch(q)
	s.counts = q.Before == (Cursor{}) && !q.Since.IsZero() && !q.Until.IsZero()
	s.cutDelays = sync.OnceValue(func() map[uint64]bool { return r.cutDelays(ctx, q) })
	s.scan(ctx, r)
	return s.finish(), ctx.Err()
}

// cutDelays returns the tokens whose delays would reach q's period, had a break not ended them before it. That break
// has a row of its own, which may be on another page, or not selected at all.
func (r *Recorder) cutDelays(ctx context.Context, q Query) map[uint64]bool {
	s := newSearch(Query{Key: q.Key, Prefix: q.Prefix, Since: q.Since, Ended: Broken, Limit: 1})
	cut := make(map[uint64]bool)
	s.observe = func(row *rawRow) {
		if s.cutsDelay(row) && row.at < s.since {
			cut[row.token] = true
		}
	}
	s.scan(ctx, r)
	return cut
}

func newSearch(q Query) *search {
	s := &search{
		Query: q, text: []byte(cmp.Or(q.Key, q.Prefix)), since: math.MinInt64, until: math.MaxInt64,
		page: Page{Rows: []Row{}, Gaps: []Gap{}}, // non-nil slices encode as [], not null
	}
	if !q.Since.IsZero() {
		s.since = q.Since.UnixMilli()
	}
	if !q.Until.IsZero() {
		s.until = q.Until.UnixMilli()
	}
	if q.Before == (Cursor{}) {
		s.Before = Cursor{math.MaxUint64, 0}
	}
	return s
}

// scan scans the streams that the query selects.
func (s *search) scan(ctx context.Context, r *Recorder) {
	// Scan a copy of the streams' state, because applying the log needs the lock and must not wait for file reads.
	var all [streamCount]stream
	r.mu.Lock()
	for i := range all {
		from := &r.streams[i]
		all[i] = stream{open: from.open, queue: slices.Clone(from.queue), segments: slices.Clone(from.segments)}
	}
	r.mu.Unlock()

	for i := range all {
		if s.Ended == "" || s.Ended == streamKinds[i].ended {
			s.stream = i
			s.found = 0
			s.newer = nil
			s.archived = false
			s.scanStream(ctx, r, &all[i])
		}
	}
}

// search is the state of one query.
type search struct {
	Query
	text         []byte // occurs in every block that has a match
	since, until int64
	page         Page
	file         bytes.Buffer

	cutDelays func() map[uint64]bool // see Recorder.cutDelays; scans on first use
	observe   func(*rawRow)          // if not nil, it gets the rows in place of the page
	counts    bool                   // go on beyond the page, for Page.MoreRows
	matched   int                    // rows of all streams

	stream   int
	found    int    // rows of this stream
	newer    *block // the block that was scanned last
	carried  bool   // newer has rows from the gap before it
	archived bool   // the scan has reached the archives, which lie within one gap
}

// scanStream scans a stream from its newest block backwards, until it has more rows than fit on the page.
func (s *search) scanStream(ctx context.Context, r *Recorder, st *stream) {
	inMemory := append(st.queue, st.open)
	if !s.scanBlocks(inMemory) {
		return
	}
	if !s.scanSegments(ctx, r, st.segments) {
		return
	}
	if s.newer.after == 0 { // the stream reaches back to the beginning of the log
		return
	}

	r.mu.Lock()
	archives := slices.Clone(r.streams[s.stream].archives) // only now, because segments may have moved there
	r.mu.Unlock()
	s.archived = len(archives) > 0
	s.addGap(nil)

	// The owners' archives overlap in time, so each is scanned from the same block and may fill the page by itself.
	oldest := s.newer
	for len(archives) > 0 {
		n := 1
		for n < len(archives) && archives[n].owner == archives[0].owner {
			n++
		}

		s.found = 0
		s.newer = oldest
		s.scanSegments(ctx, r, archives[:n])
		archives = archives[n:]

		// Bound the memory. One row beyond the limit stays, which tells finish that there is another page.
		if len(s.page.Rows) > 2*s.Limit {
			slices.SortFunc(s.page.Rows, newestFirst)
			s.page.Rows = s.page.Rows[:s.Limit+1]
		}
	}
}

func newestFirst(a, b Row) int { return b.at.compare(a.at) }

// scanSegments is scanBlocks for files.
func (s *search) scanSegments(ctx context.Context, r *Recorder, segments []segment) bool {
	for i, seg := range slices.Backward(segments) {
		if i > 0 && segments[i-1].after >= s.Before.index { // earlier pages had its gaps and rows, even carried ones
			s.newer = &block{after: seg.after}
			continue
		}

		s.file.Reset()
		s.file.Grow(int(seg.size) + bytes.MinRead)
		if f, err := os.Open(r.path(s.stream, seg)); err == nil { // what cannot be read is a gap
			_, _ = s.file.ReadFrom(io.LimitReader(f, seg.size))
			_ = f.Close()
		}

		blocks, _ := parseBlocks(s.file.Bytes())
		if ctx.Err() != nil || !s.scanBlocks(blocks) {
			return false
		}
	}
	return true
}

// scanBlocks scans blocks from last to first. It returns false if the stream has yielded enough rows.
func (s *search) scanBlocks(blocks []block) bool {
	for _, b := range slices.Backward(blocks) {
		// Blocks overlap while one is both queued and written, and after a restart that could not read the files.
		last := b.through
		if s.newer != nil {
			if b.after >= s.newer.after {
				continue
			}
			last = min(last, s.newer.after)
			adjacent := last == s.newer.after
			if !adjacent && !s.archived {
				s.addGap(&b)
			}
		}

		s.carried = b.carries()
		beforeCursor := b.after < s.Before.index || s.carried
		mayReachPeriod := b.to+wire.MaxLeaseMS >= s.since // a delay can block a key for that long after its row
		if beforeCursor && mayReachPeriod && bytes.Contains(b.entries, s.text) {
			s.scanRows(&b, last)
		}
		s.newer = &b

		// Carried rows lie in a gap that may belong on this page, and only the next older block shows where it begins.
		gapPending := s.carried && !s.archived
		if s.found > s.Limit && !gapPending && !s.counts {
			return false
		}
	}
	return true
}

// scanRows adds a block's matching rows to the page, up to the log index last.
func (s *search) scanRows(b *block, last uint64) {
	if s.observe != nil {
		b.eachRow(s.observe)
		return
	}

	// A block has thousands of rows, of which only the newest can be on the page.
	type placedRow struct {
		rawRow
		at Cursor
	}
	var newest []placedRow
	trim := func() {
		slices.SortFunc(newest, func(a, b placedRow) int { return b.at.compare(a.at) })
		newest = newest[:min(len(newest), s.Limit+1)]
	}

	pageIsFull := s.found > s.Limit // of newer rows than this block has
	b.eachRow(func(r *rawRow) {
		// The rank includes the stream, because one entry can both release a grant with a delay and break it.
		at := Cursor{r.index, r.token*streamCount + uint64(s.stream)}
		if r.index > last || at.compare(s.Before) >= 0 || !s.matches(r) {
			return
		}

		s.matched++
		if !pageIsFull {
			newest = append(newest, placedRow{*r, at})
		}
		if len(newest) > 2*s.Limit+1 {
			trim()
		}
	})

	trim()
	s.found += len(newest)
	for _, r := range newest {
		s.page.Rows = append(s.page.Rows, r.row(streamKinds[s.stream].ended, r.at))
	}
}

// matches reports whether the query selects a row by its key and its period, and may see it.
func (s *search) matches(r *rawRow) bool {
	if s.Key != "" && string(r.key) != s.Key {
		return false
	}
	hasPrefix := len(r.key) >= len(s.Prefix) && string(r.key[:len(s.Prefix)]) == s.Prefix
	if !hasPrefix {
		return false
	}

	endedBefore := r.at < s.since && !s.delayReachesPeriod(r)
	beganAfter := r.flags&hasHeld != 0 && r.at-r.held > s.until
	if endedBefore || beganAfter {
		return false
	}

	// The break of a marker is an operator's order to run the job again.
	hiddenMarker := s.stream != brokenStream && s.HidesKey(string(r.key))
	hiddenSkip := s.RunsOnly && r.result().Kind == jobs.Skipped
	if hiddenMarker || hiddenSkip {
		return false
	}
	return s.Visible == nil || s.Visible(string(r.key))
}

// delayReachesPeriod reports whether a row's delay has blocked its key until the period, which counts as held.
func (s *search) delayReachesPeriod(r *rawRow) bool {
	return !s.cutsDelay(r) && r.at+int64(r.delay) >= s.since && !s.cutDelays()[r.token]
}

// cutsDelay reports whether a row is a break that has ended a delay. A graceful break has a lease, and starts its delay.
func (s *search) cutsDelay(r *rawRow) bool { return s.stream == brokenStream && r.lease == 0 }

// addGap records the gap between older, which is nil at the beginning of the stream, and s.newer.
func (s *search) addGap(older *block) {
	end := cmp.Or(s.newer.from, time.Now().UnixMilli()) // an open block may have no time yet
	gap := Gap{To: timeOf(end), at: Cursor{s.newer.after, math.MaxUint64}}
	if older != nil {
		gap.From = new(timeOf(older.to))
	}

	// A grant that ended in a gap after the period may have begun within it, unless it was short.
	tooLate := older != nil && s.stream == shortStream && older.to-longHold.Milliseconds() > s.until
	tooEarly := gap.To.UnixMilli() < s.since
	onEarlierPage := gap.at.compare(s.Before) >= 0
	if tooLate || tooEarly || onEarlierPage {
		return
	}

	// Merge the streams' gaps that end at the same entry, but keep those without a beginning apart from the others.
	i := slices.IndexFunc(s.page.Gaps, func(g Gap) bool { return g.at == gap.at && (g.From == nil) == (gap.From == nil) })
	if i < 0 {
		i = len(s.page.Gaps)
		s.page.Gaps = append(s.page.Gaps, gap)
	}

	same := &s.page.Gaps[i]
	if gap.From != nil && gap.From.Before(*same.From) {
		same.From = gap.From
	}
	same.Partial = same.Partial || s.archived || s.carried
	same.Missing = append(same.Missing, streamKinds[s.stream].missing)
}

// finish merges the streams' results, and leaves what is older than the last row to the next page.
func (s *search) finish() Page {
	p := s.page
	slices.SortFunc(p.Rows, newestFirst)
	slices.SortStableFunc(p.Gaps, func(a, b Gap) int { return b.at.compare(a.at) })

	if len(p.Rows) > s.Limit {
		p.Rows = slices.Clone(p.Rows[:s.Limit])
		last := p.Rows[s.Limit-1].at
		p.Gaps = slices.DeleteFunc(p.Gaps, func(g Gap) bool { return g.at.compare(last) < 0 })
		p.Next = last.String()
	}
	if s.counts {
		p.MoreRows = s.matched - len(p.Rows)
	}
	return p
}

package admin

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/lastscan"
	"github.com/holdfast-lock/holdfast/fsm"
)

// The lock table is unordered, so finding even one page takes a scan of all of it. For a reader who goes on from page to
// page, each scan therefore reads further ahead than the last, and the pages in between cost no scan.
const (
	readAheadGrowth = 4
	maxReadAhead    = 100_000 // grants, which take 14 MB
)

// position is a place in the order of a lock list.
type position struct {
	key   string
	token uint64
}

func positionOf(g fsm.Grant) position { return position{g.Key, g.Token} }

func (p position) compare(q position) int {
	if p.key != q.key {
		return strings.Compare(p.key, q.key)
	}
	return cmp.Compare(p.token, q.token)
}

func compareGrants(a, b fsm.Grant) int { return positionOf(a).compare(positionOf(b)) }

// lockPage is a run of matching grants in one state of the table.
type lockPage struct {
	grants []fsm.Grant
	total  int // the matching grants from the first of these on
	index  uint64
	clock  time.Duration
	stale  bool // the node was not the leader
}

// lockReader is all that decides which keys a lock list includes.
type lockReader struct {
	identity string
	stranger bool
	prefix   string
}

// readAhead is what remains of a scan.
type readAhead struct {
	lockPage
	reader lockReader
	after  position // the last grant that was served
	size   int      // how many grants the scan looked for
}

// lockPager serves the pages of lock lists. It keeps only the latest scan, so no page is older than one that it has served
// before. The semaphore handler.scan guards it.
type lockPager struct {
	latest lastscan.Cache[readAhead]
}

// page returns the page that q selects. If necessary it calls scan, with a limit of at least q.limit.
func (p *lockPager) page(reader lockReader, q lockQuery, scan func(lockQuery) lockPage) lockPage {
	ahead := p.latest.Load()
	continues := ahead != nil && ahead.reader == reader && q.after.compare(ahead.after) >= 0
	wider := q
	if continues {
		skipped := sort.Search(len(ahead.grants), func(i int) bool { return positionOf(ahead.grants[i]).compare(q.after) > 0 })
		ahead.take(skipped)
		if len(ahead.grants) >= min(q.limit, ahead.total) {
			return p.serve(ahead, q.limit)
		}
		wider.limit = max(q.limit, min(readAheadGrowth*ahead.size, maxReadAhead))
	}

	scanned := &readAhead{lockPage: scan(wider), reader: reader, size: wider.limit}
	p.latest.Store(scanned)
	return p.serve(scanned, q.limit)
}

// serve takes a page, and forgets the scan after the last page of a list.
func (p *lockPager) serve(ahead *readAhead, limit int) lockPage {
	page := ahead.take(min(limit, len(ahead.grants)))
	if ahead.total == 0 {
		p.latest.Store(nil)
	}
	return page
}

// take removes the first n grants, and returns them.
func (a *readAhead) take(n int) lockPage {
	page := a.lockPage
	page.grants = a.grants[:n]
	if n > 0 {
		a.after = positionOf(a.grants[n-1])
	}
	a.grants = a.grants[n:]
	a.total -= n
	return page
}

// firstGrants returns the first q.limit matching grants, and the total number of matches. A grant matches
// if it has not expired, sorts after q.after, and its key has the prefix and is visible. At most twice q.limit
// grants are held in memory.
func firstGrants(view *fsm.Frozen, q lockQuery, visible func(key string) bool) (grants []fsm.Grant, total int) {
	trim := func() {
		slices.SortFunc(grants, compareGrants)
		grants = grants[:min(len(grants), q.limit)]
	}

	for g := range view.Grants {
		inRange := strings.HasPrefix(g.Key, q.prefix) && positionOf(g).compare(q.after) > 0
		matches := inRange && g.Deadline > view.Clock() && visible(g.Key)
		if !matches {
			continue
		}

		trimmed := total > len(grants)
		total++
		if trimmed && compareGrants(g, grants[q.limit-1]) > 0 {
			continue
		}
		grants = append(grants, g)
		if len(grants) == 2*q.limit {
			trim()
		}
	}

	trim()
	return grants, total
}

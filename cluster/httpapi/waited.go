package httpapi

import (
	"net/url"
	"strconv"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/wire"
)

// A caller that follows a redirect repeats its request unchanged, so it would start a full wait at the tail of the
// queue. The redirect therefore carries the time already waited. The leader deducts that from the wait, and orders its
// queue by it as it does by the queued_ms of the wire protocol. For a scheduled run, that time is also the age of the
// call or of the success, so a caller that repeats such a request should pass it too.
const waitedParameter = "waited_ms"

// waiting is the time that a request has waited for a key or for a change of its holders.
type waiting struct {
	total   time.Duration // the wait that the caller asked for
	earlier time.Duration // spent at former leaders
	since   time.Time     // when it began to wait here; zero if this node did not lead then
}

// readWaited removes the time already waited from the query. It returns false if it has responded.
func (x *exchange) readWaited() bool {
	if x.r.URL.RawQuery == "" {
		return true
	}
	query, err := url.ParseQuery(x.r.URL.RawQuery)
	values := query[waitedParameter]
	if err != nil || len(values) != 1 {
		return true // readFields rejects a malformed query and a repeated parameter
	}
	ms, err := strconv.ParseUint(values[0], 10, 32)
	if err != nil || ms > wire.MaxWaitMS {
		x.fail(badRequest, "%s is %s: use a whole number from 0 to %d", waitedParameter, web.Quote(values[0]), wire.MaxWaitMS)
		return false
	}
	query.Del(waitedParameter)
	x.r.URL.RawQuery = query.Encode()
	x.waiting.earlier = time.Duration(ms) * time.Millisecond
	return true
}

// startWaiting deducts the time already waited from the wait of req. A wait stays above 0, so that it keeps its place.
func (x *exchange) startWaiting(req *wire.Request) {
	w := &x.waiting
	ageMatters := req.PeriodMS > 0
	if req.WaitMS == 0 && !ageMatters {
		*w = waiting{}
		return
	}

	w.total = millis(req.WaitMS)
	if req.WaitMS > 0 {
		req.WaitMS = uint32(max((w.total - w.earlier).Milliseconds(), 1))
	}
	if req.Op == wire.OpAcquireExt {
		req.WaitedMS = uint32(w.earlier.Milliseconds())
	}
	if x.s.cfg.Node.Leading() {
		w.since = time.Now()
	}
}

// soFarMS returns the time waited so far, here and earlier.
func (w waiting) soFarMS() uint32 {
	waited := w.earlier
	if !w.since.IsZero() {
		waited += time.Since(w.since)
	}
	return uint32(min(waited.Milliseconds(), wire.MaxWaitMS))
}

// addTo puts the time waited so far in the query of a redirect.
func (w waiting) addTo(query url.Values) {
	if ms := w.soFarMS(); ms > 0 {
		query.Set(waitedParameter, strconv.FormatUint(uint64(ms), 10))
	}
}

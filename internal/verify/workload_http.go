package verify

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"time"
)

// httpCaller is the caller that uses the HTTP API. It manages its own connection, because http.Client may
// send a request twice.
type httpCaller struct {
	cfg    *Workload
	rng    *rand.Rand
	conn   net.Conn
	in     *bufio.Reader
	target string // the address of conn, or the one to dial next
}

// httpResponse is the outcome of one request.
type httpResponse struct {
	*http.Response
	body []byte
	err  error
}

func (c *httpCaller) connect(ctx context.Context) bool {
	if c.conn != nil {
		return true
	}

	if c.target == "" {
		c.target = pick(c.rng, c.cfg.HTTPEndpoints)
	}
	conn, err := c.cfg.DialHTTP(ctx, c.target)
	if err != nil {
		c.target = ""
		return false
	}

	c.conn = conn
	c.in = bufio.NewReader(conn)
	return true
}

func (c *httpCaller) extended() bool { return c.cfg.Sharers > 0 }

func (c *httpCaller) disconnect() { c.drop("") }

// drop closes the connection. The next one goes to next if that is an endpoint, or else to a random node.
func (c *httpCaller) drop(next string) {
	if c.conn != nil {
		_ = c.conn.Close()
	}
	c.conn = nil

	c.target = ""
	if slices.Contains(c.cfg.HTTPEndpoints, next) {
		c.target = next
	}
}

// roundTrip cancels an acquire by disconnecting, which leaves its outcome unknown. Each such acquire weakens
// the checks for one lease, so it ignores most cancellations.
func (c *httpCaller) roundTrip(ctx context.Context, op *Op, cancel <-chan time.Time) {
	op.Server = c.cfg.name(c.target)
	op.Result = Unknown
	op.AlreadyWaited = 0 // the request does not carry it

	if c.rng.IntN(4) > 0 {
		cancel = nil
	}
	var stop <-chan struct{}
	if op.Kind == Acquire {
		stop = ctx.Done()
	}

	req := c.request(op)
	done := make(chan httpResponse, 1)
	op.Call = c.cfg.Recorder.Now()
	_ = c.conn.SetDeadline(time.Now().Add(op.Wait + replyTimeout))
	go func() { done <- c.exchange(req) }()

	for {
		select {
		case resp := <-done:
			op.Return = c.cfg.Recorder.Now()
			c.record(op, resp)
			return
		case <-cancel:
		case <-stop:
		}

		// Closing the connection ends the exchange, whose outcome the next iteration records.
		cancel = nil
		stop = nil
		op.Cancelled = c.cfg.Recorder.Now()
		_ = c.conn.Close()
	}
}

var httpPaths = map[Kind]string{Acquire: "/v1/acquire", Keep: "/v1/renew", Release: "/v1/release"}

func (c *httpCaller) request(op *Op) *http.Request {
	fields := map[string]any{"key": op.Key}
	token := strconv.FormatUint(op.Token, 10)
	switch op.Kind {
	case Keep:
		fields["token"] = token
		fields["lease"] = op.Lease.String()
	case Release:
		fields["token"] = token
		fields["delay"] = op.Delay.String()
	default:
		fields["wait"] = op.Wait.String()
		fields["lease"] = op.Lease.String()
		if op.Limit == Unlimited {
			fields["shared"] = true
		} else {
			fields["limit"] = op.limit()
		}
	}

	body, _ := json.Marshal(fields)
	req, _ := http.NewRequest(http.MethodPost, "http://"+c.target+httpPaths[op.Kind], bytes.NewReader(body)) // the target was dialed
	if c.cfg.Secret != "" {
		req.Header.Set("Authorization", "Bearer "+c.cfg.Secret)
	}
	return req
}

func (c *httpCaller) exchange(req *http.Request) (resp httpResponse) {
	if resp.err = req.Write(c.conn); resp.err != nil {
		return resp
	}
	resp.Response, resp.err = http.ReadResponse(c.in, req)
	if resp.err == nil {
		resp.body, resp.err = io.ReadAll(resp.Body)
	}
	return resp
}

type httpOutcome struct {
	kind   Kind
	status int
	code   string
}

// httpResults lists the legal responses to each request, other than those that any request can get.
var httpResults = map[httpOutcome]Result{
	{Acquire, http.StatusOK, ""}:                  Acquired,
	{Acquire, http.StatusConflict, "timeout"}:     Timeout,
	{Acquire, http.StatusTooManyRequests, "busy"}: Busy,
	{Keep, http.StatusOK, ""}:                     Kept,
	{Keep, http.StatusConflict, "not_held"}:       NotHeld,
	{Release, http.StatusOK, ""}:                  Released,
	{Release, http.StatusConflict, "not_held"}:    NotHeld,
}

// record completes op from the response, and chooses the connection for the next request.
func (c *httpCaller) record(op *Op, resp httpResponse) {
	if resp.err != nil {
		op.GaveUp = errors.Is(resp.err, os.ErrDeadlineExceeded)
		c.drop("")
		return
	}
	if resp.Close || op.Cancelled != 0 {
		c.drop(c.target)
	}

	var body struct {
		Code     string `json:"code"`
		Token    uint64 `json:"token,string"`
		Slot     uint32 `json:"slot"`
		LeaseMS  int64  `json:"lease_ms"`
		WaitedMS int64  `json:"waited_ms"`
	}
	err := json.Unmarshal(resp.body, &body)

	result, legal := httpResults[httpOutcome{op.Kind, resp.StatusCode, body.Code}]
	wrongLease := resp.StatusCode == http.StatusOK && body.LeaseMS != op.Lease.Milliseconds()
	location, _ := resp.Location()
	switch {
	case resp.StatusCode == http.StatusGatewayTimeout: // the result stays Unknown
	case resp.StatusCode == http.StatusTemporaryRedirect && location != nil:
		op.Result = NotExecuted
		c.drop(location.Host)
	case resp.StatusCode == http.StatusServiceUnavailable:
		op.Result = NotExecuted
		c.drop("")
	case err != nil || !legal || wrongLease:
		c.cfg.Recorder.AddStrange("HTTP response %d %q to %v", resp.StatusCode, resp.body, op)
	case result == Acquired:
		op.Result = result
		op.Token = body.Token
		op.Slot = body.Slot
		op.Waited = time.Duration(body.WaitedMS) * time.Millisecond
	default:
		op.Result = result
	}
}

package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/wire"
)

// failure is a kind of error response. Callers match on both fields, so neither may change.
type failure struct {
	status int
	code   string
}

var (
	notLeader       = failure{http.StatusTemporaryRedirect, "not_leader"}
	badRequest      = failure{http.StatusBadRequest, "bad_request"}
	unauthenticated = failure{http.StatusUnauthorized, "unauthenticated"}
	forbidden       = failure{http.StatusForbidden, "forbidden"}
	notFound        = failure{http.StatusNotFound, "not_found"}
	badMethod       = failure{http.StatusMethodNotAllowed, "method_not_allowed"}
	tooSlow         = failure{http.StatusRequestTimeout, "too_slow"}
	timeout         = failure{http.StatusConflict, "timeout"}
	notHeld         = failure{http.StatusConflict, "not_held"}
	unknownRun      = failure{http.StatusConflict, "unknown_run"}
	completed       = failure{http.StatusGone, "completed"} // no 2xx or 3xx, which "curl -f" would take for a grant
	wrongCluster    = failure{http.StatusPreconditionFailed, "wrong_cluster"}
	tooLarge        = failure{http.StatusRequestEntityTooLarge, "too_large"}
	badContentType  = failure{http.StatusUnsupportedMediaType, "bad_content_type"}
	busy            = failure{http.StatusTooManyRequests, "busy"}
	noLeader        = failure{http.StatusServiceUnavailable, "no_leader"}
	indeterminate   = failure{http.StatusGatewayTimeout, "indeterminate"}
)

// The results that the metric has in addition to the failures' codes.
const (
	resultOK           = "ok"
	resultDisconnected = "disconnected"
)

// The response bodies.
type (
	errorBody struct {
		Code  string `json:"code"`
		Error string `json:"error"`
	}
	grantBody struct {
		Token    uint64 `json:"token,string"`
		Slot     uint32 `json:"slot"`
		LeaseMS  uint32 `json:"lease_ms"`
		WaitedMS uint32 `json:"waited_ms"`
	}
	renewalBody struct {
		LeaseMS uint32 `json:"lease_ms"`
	}
	holdersBody struct {
		Holders []holder `json:"holders"`
		Total   uint32   `json:"total"`
		Waiters uint32   `json:"waiters"`
		Version uint64   `json:"version,string"`
		Next    uint64   `json:"next,string,omitempty"`
	}
	holder struct {
		Token       uint64 `json:"token,string"`
		Slot        uint32 `json:"slot"`
		Limit       uint32 `json:"limit"` // 0 if Shared, as on the admin port
		Shared      bool   `json:"shared"`
		RemainingMS uint32 `json:"remaining_ms"`
		Released    bool   `json:"released"`
		Label       string `json:"label"`
		Value       string `json:"value"`
	}
)

// exchange is one request and its response.
type exchange struct {
	s     *Server
	w     http.ResponseWriter
	r     *http.Request
	route *route

	conn     *connection
	identity string
	label    string
	waiting  waiting
	timedOut bool
}

// respond writes and counts the response. An error means that the caller did not receive all of it.
func (x *exchange) respond(status int, result string, body any) error {
	x.s.requests.WithLabelValues(x.route.path, result).Inc()
	var buf bytes.Buffer
	enc := json.NewEncoder(escape.JSONWriter(&buf))
	enc.SetEscapeHTML(false)
	if err := enc.Encode(body); err != nil {
		return err
	}
	h := x.w.Header()
	setJSONHeaders(h)
	h.Set("Content-Length", strconv.Itoa(buf.Len()))
	if status == notLeader.status || status == noLeader.status || !x.s.cfg.Node.Leading() {
		h.Set("Connection", "close") // see keepalive.go
	}
	control := http.NewResponseController(x.w)
	_ = control.SetWriteDeadline(time.Now().Add(x.s.cfg.Limits.WriteTimeout))
	x.w.WriteHeader(status)
	if _, err := x.w.Write(buf.Bytes()); err != nil {
		return err
	}
	return control.Flush()
}

func setJSONHeaders(h http.Header) {
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
}

// retryAfter is the number of seconds after which a caller should repeat a request that may then succeed.
const retryAfter = "1"

// fail writes an error response. Nothing depends on its delivery.
func (x *exchange) fail(f failure, format string, args ...any) {
	if f == busy || f == noLeader {
		x.w.Header().Set("Retry-After", retryAfter)
	}
	_ = x.respond(f.status, f.code, errorBody{f.code, fmt.Sprintf(format, args...)})
}

// answer translates the front end's reply.
func (x *exchange) answer(req *wire.Request, reply *wire.Reply) error {
	switch reply.Op {
	case wire.OpGranted:
		return x.respond(http.StatusOK, resultOK, grantBody{reply.Token, reply.Slot, req.LeaseMS, reply.WaitedMS})
	case wire.OpKept:
		return x.respond(http.StatusOK, resultOK, renewalBody{req.LeaseMS})
	case wire.OpReleased:
		return x.respond(http.StatusOK, resultOK, struct{}{})
	case wire.OpDone:
		if req.Op == wire.OpSuccess { // the grant has ended since reportSuccess found it
			return x.respond(http.StatusOK, resultOK, struct{}{})
		}
		x.skip(req, reply)
	case wire.OpPage:
		return x.listHolders(reply)
	case wire.OpTimeout:
		x.timedOut = true // the response needs another call, which cannot begin inside this one
	case wire.OpNotHeld:
		consequence := ""
		if req.Op == wire.OpSuccess {
			consequence = "; no success of this run is on record, so the job may run again; use a lease that outlasts the job, or renew it"
		}
		x.fail(notHeld, "token %d does not hold this key: the lock was released, has expired or was broken%s", req.Token, consequence)
	case wire.OpBusy:
		x.fail(busy, "%s: retry later", reply.Text)
	case wire.OpMoved:
		x.redirect(len(reply.Text) > 0)
	case wire.OpRefused:
		x.fail(refusalKind(reply.Code), "%s", reply.Text)
	default:
		x.noReply(req)
	}
	return nil
}

func refusalKind(code wire.Code) failure {
	switch code {
	case wire.CodeForbidden:
		return forbidden
	case wire.CodeUnknownRun:
		return unknownRun
	default:
		return badRequest
	}
}

func (x *exchange) listHolders(reply *wire.Reply) error {
	body, err := holdersOf(reply)
	if err != nil {
		x.fail(indeterminate, "list the holders: %v", err)
		return nil
	}
	return x.respond(http.StatusOK, resultOK, body)
}

func holdersOf(reply *wire.Reply) (holdersBody, error) {
	page, err := wire.ParsePage(reply.Text)
	body := holdersBody{make([]holder, len(page)), reply.Holders, reply.Waiters, reply.HoldersVersion, reply.Token}
	for i, h := range page {
		shared := h.Limit == wire.Unlimited
		if shared {
			h.Limit = 0
		}
		body.Holders[i] = holder{h.Token, h.Slot, h.Limit, shared, h.RemainingMS, h.Released, h.Label, h.Value}
	}
	return body, err
}

// noReply answers a request whose session ended first. If the caller has disconnected, it may still read the
// response: a half-close looks the same.
func (x *exchange) noReply(req *wire.Request) {
	remedy := "repeat the request"
	if req.Op == wire.OpAcquireExt || req.Op == wire.OpRun {
		remedy = "do not use the lock; if it was granted, it is free again when its lease expires"
	}
	result := indeterminate.code
	if x.r.Context().Err() != nil {
		result = resultDisconnected
	}
	_ = x.respond(indeterminate.status, result, errorBody{indeterminate.code, "the outcome of the request is unknown: " + remedy})
}

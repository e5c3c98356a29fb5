package httpapi

import (
	"bytes"
	"context"
	_ "embed" // for the OpenAPI description
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/wire"
)

// The defaults of an acquire are those of package client.
const (
	defaultWait  = 30 * time.Second
	defaultLease = 15 * time.Second
	defaultLabel = "http"
)

//go:embed openapi.json
var openAPI json.RawMessage

// route is one path. It has either request or serve.
type route struct {
	method, path string
	fields       []string                    // of the JSON body of a POST, or the query of a GET
	request      func(*fields) *wire.Request // translates the fields for the front end
	serve        func(*exchange)             // answers without credentials
}

var routes = []route{
	{method: "POST", path: "/v1/acquire", fields: []string{"key", "wait", "lease", "limit", "shared", "value", "label", "once"}, request: acquire},
	{method: "POST", path: "/v1/renew", fields: []string{"key", "token", "lease"}, request: renew},
	{method: "POST", path: "/v1/release", fields: []string{"key", "token", "delay", "result", "once"}, request: release},
	{method: "GET", path: "/v1/holders", fields: []string{"key", "version", "wait", "after"}, request: holders},
	{method: "GET", path: "/v1/leader", serve: leader},
	{method: "GET", path: "/v1/openapi.json", serve: func(x *exchange) { _ = x.respond(http.StatusOK, resultOK, openAPI) }},
}

// otherRoute labels the metric of a request for an unknown path.
var otherRoute = route{path: "other"}

func acquire(f *fields) *wire.Request {
	req := &wire.Request{
		Op: wire.OpAcquireExt, Text: f.key(), Value: []byte(f.text("value", "", wire.MaxValueLen)),
		WaitMS:  f.millis("wait", defaultWait, 0, wire.MaxWaitMS),
		LeaseMS: f.millis("lease", defaultLease, wire.MinLeaseMS, wire.MaxLeaseMS),
		Limit:   uint32(f.integer("limit", 1, 1, wire.MaxLimit)),
	}
	if f.boolean("shared") {
		req.Limit = wire.Unlimited
		if f.given("limit") {
			f.failf("shared and limit cannot be combined: shared allows any number of holders; remove one of them")
		}
	}
	if f.given("once") {
		makeRun(req, f)
	}
	return req
}

func renew(f *fields) *wire.Request {
	req := &wire.Request{Op: wire.OpKeepExt, Text: f.key(), Token: f.token()}
	f.require("lease", `the new lease, such as "30s"`)
	req.LeaseMS = f.millis("lease", 0, wire.MinLeaseMS, wire.MaxLeaseMS)
	return req
}

func release(f *fields) *wire.Request {
	req := &wire.Request{Op: wire.OpReleaseAfter, Text: f.key(), Token: f.token(), DelayMS: f.millis("delay", 0, 0, wire.MaxLeaseMS)}
	if f.given("result") || f.given("once") {
		makeReport(req, f)
	}
	return req
}

func holders(f *fields) *wire.Request {
	return &wire.Request{
		Op: wire.OpHolders, Text: f.key(), WaitMS: f.millis("wait", 0, 0, wire.MaxWaitMS),
		HoldersVersion: f.cursor("version"), Token: f.cursor("after"),
	}
}

func leader(x *exchange) {
	serving := x.s.cfg.Node.Leading()
	status, body := web.Leader(serving)
	result := resultOK
	if !serving {
		result = notLeader.code
	}
	_ = x.respond(status, result, body)
}

// serveHTTP checks the path, origin and method, in that order, before it serves a route.
func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	x := &exchange{s: s, w: w, r: r, route: &otherRoute}
	if s.cfg.Limits.Access != nil {
		w.Header().Set("Connection", "close") // unless the request authenticates
	}
	i := slices.IndexFunc(routes, func(rt route) bool { return rt.path == r.URL.Path })
	if i < 0 {
		var all []string
		for _, rt := range routes {
			all = append(all, rt.method+" "+rt.path)
		}
		x.fail(notFound, "unknown path %s: the routes are %s", web.Quote(r.URL.Path), strings.Join(all, ", "))
		return
	}
	switch x.route = &routes[i]; {
	case web.FromPage(r):
		x.fail(forbidden, "requests from web pages are not accepted: call this API from a server or with curl")
	case !web.ExpectedHost(r, s.cfg.Addr):
		x.fail(forbidden, "unexpected Host header %s: use the node's IP address, localhost, or the name in --advertise-http-addr", web.Quote(r.Host))
	case r.Method != x.route.method && (r.Method != http.MethodHead || x.route.method != http.MethodGet):
		w.Header().Set("Allow", strings.Replace(x.route.method, "GET", "GET, HEAD", 1))
		x.fail(badMethod, "method %s is not allowed: use %s", web.Quote(r.Method), x.route.method)
	case x.route.serve != nil:
		x.route.serve(x)
	default:
		x.call()
	}
}

// call authenticates a request and has the front end execute it.
func (x *exchange) call() {
	x.conn = x.r.Context().Value(connectionKey{}).(*connection)
	if !x.authenticate() || !x.checkCluster() || !x.readWaited() {
		return
	}
	f := x.readFields()
	if f == nil {
		return
	}
	req := x.route.request(f)
	x.label = f.text("label", defaultLabel, wire.MaxLabelLen)
	if f.err != nil {
		x.fail(badRequest, "%v", f.err)
		return
	}
	x.startWaiting(req)

	req.Owner = rand.Uint64() | 1 // clients recognize their orphans by the owner, so it must not repeat theirs
	switch req.Op {
	case wire.OpRun:
		x.requestRun(req)
	case wire.OpSuccess:
		x.reportSuccess(req)
	default:
		x.execute(req)
	}
}

// execute passes a request to the front end, and responds with the reply.
func (x *exchange) execute(req *wire.Request) {
	err := x.conn.Call(x.r.Context(), x.identity, x.label, req, func(reply *wire.Reply) error { return x.answer(req, reply) })
	switch refusal, refused := errors.AsType[*wire.Refusal](err); {
	case refused:
		x.fail(badRequest, "%s", refusal.Reason)
	case errors.Is(err, frontend.ErrNoReply):
		x.noReply(req)
	case x.timedOut:
		x.explainTimeout(req.Text)
	}
}

// ask returns the front end's reply to a request of the server's own, or the zero Reply if there is none.
func (x *exchange) ask(ctx context.Context, req *wire.Request) (reply wire.Reply) {
	_ = x.conn.Call(ctx, x.identity, x.label, req, func(r *wire.Reply) error {
		reply = *r
		reply.Text = bytes.Clone(r.Text)
		return nil
	})
	return reply
}

// authenticate sets the caller's identity. It returns false if it has responded.
func (x *exchange) authenticate() bool {
	err := x.conn.certErr
	if err == nil {
		secret, _ := web.Bearer(x.r)
		x.identity, err = x.conn.Authenticate(x.conn.certified, secret)
	}
	if err != nil {
		x.w.Header().Set("WWW-Authenticate", "Bearer")
		x.w.Header().Set("Connection", "close")
		x.fail(unauthenticated, "%v (a secret goes in the header Authorization: Bearer SECRET; after a redirect, curl sends it only with --location-trusted)", err)
		return false
	}
	if rules := x.s.cfg.Limits.Access; rules != nil && rules.Knows(x.identity) {
		x.w.Header().Del("Connection")
	}
	return true
}

package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// changeTimeout limits the duration of one change.
const changeTimeout = 20 * time.Second

// changeFunc applies one change.
type changeFunc func(ctx context.Context, cmd command) (adminapi.Changed, error)

const (
	breakPath    = "/v1/locks/break"
	transferPath = "/v1/leader/transfer"
)

// changes returns the mutating routes that take a Change, by path.
func (h *handler) changes() map[string]changeFunc {
	n := h.cfg.Node
	member := func(format string, f func(ctx context.Context, c adminapi.Change) error) changeFunc {
		return func(ctx context.Context, cmd command) (adminapi.Changed, error) {
			return adminapi.Changed{Done: fmt.Sprintf(format, cmd.Change.Node)}, f(ctx, cmd.Change)
		}
	}

	return map[string]changeFunc{
		"/v1/members/add":     member("added member %s", func(ctx context.Context, c adminapi.Change) error { return n.AddMember(ctx, c.Node, c.Addr) }),
		"/v1/members/replace": h.replace,
		"/v1/members/promote": member("promoted member %s to voter", func(ctx context.Context, c adminapi.Change) error { return n.PromoteMember(ctx, c.Node) }),
		"/v1/members/remove":  member("removed member %s", func(ctx context.Context, c adminapi.Change) error { return n.RemoveMember(ctx, c.Node) }),
		initPath:              h.initCluster,
		transferPath:          h.transfer,
		pausePath:             h.pause,
		forgetJobPath:         h.forgetJob,
		breakPath:             h.breakLock,
		breakAllPath:          h.breakAll,
		gracefulPath:          h.breakLock,
		gracefulAllPath:       h.breakAll,
	}
}

func (h *handler) changeEndpoints() (list []endpoint) {
	for path := range h.changes() {
		list = append(list, endpoint{path: path, mutates: true, serve: h.change})
	}
	return list
}

// replace says whether it has changed anything, because a repeated request succeeds too.
func (h *handler) replace(ctx context.Context, cmd command) (adminapi.Changed, error) {
	c := cmd.Change
	before := h.cfg.Node.Status().Members
	if err := h.cfg.Node.ReplaceMember(ctx, c.Node, c.Addr); err != nil {
		return adminapi.Changed{}, err
	}

	if slices.Equal(before, h.cfg.Node.Status().Members) {
		return adminapi.Changed{Done: c.Node + " is already a member with the data that it has now; nothing was changed"}, nil
	}
	return adminapi.Changed{Done: "replaced member " + c.Node}, nil
}

func (h *handler) transfer(ctx context.Context, cmd command) (adminapi.Changed, error) {
	if err := h.cfg.Node.HandOver(ctx, cmd.Change.Node); err != nil {
		return adminapi.Changed{}, err
	}

	if leader := cmp.Or(cmd.Change.Node, h.cfg.Node.Status().LeaderID); leader != "" {
		return adminapi.Changed{Done: "transferred leadership to " + leader}, nil
	}
	return adminapi.Changed{Done: "transferred leadership"}, nil
}

func (h *handler) breakLock(ctx context.Context, cmd command) (adminapi.Changed, error) {
	c := cmd.Change
	token, err := strconv.ParseUint(c.Token, 10, 64)
	if err != nil {
		return adminapi.Changed{}, fmt.Errorf("%w: token %s is not a number", cluster.ErrRefused, printable(c.Token))
	}

	breakGrant := h.cfg.Clients.Break
	if cmd.graceful() {
		breakGrant = h.breakOneGracefully
	}
	g, err := breakGrant(ctx, c.Key, token, cmd.Operator.String())
	if err != nil {
		return adminapi.Changed{}, err
	}

	lock := newLock(g, h.cfg.Node.Status().Clock)
	if !h.mayQuery(cmd.Operator.Name, c.Key) {
		hideValue(&lock)
	}
	if cmd.graceful() {
		text := fmt.Sprintf("gracefully broke lock %s held by %s, token %d", escape.Text(c.Key), holder(g), g.Token)
		return withFreeIn(adminapi.Changed{Done: text, Lock: &lock}, lock.RemainingMS), nil
	}

	format := "broke lock %s held by %s, token %d"
	if g.Released {
		format = "ended the delayed release of lock %s by %s, token %d"
	}
	return adminapi.Changed{Done: fmt.Sprintf(format, escape.Text(c.Key), holder(g), g.Token), Lock: &lock}, nil
}

// change authorizes and decodes a mutating request, then applies it locally or forwards it to the
// leader.
func (h *handler) change(w http.ResponseWriter, r *http.Request) {
	who, ok := h.authorize(w, r, "application/json")
	if !ok {
		return
	}

	cmd := command{Path: r.URL.Path, Operator: who}
	dec := json.NewDecoder(r.Body)
	dec.DisallowUnknownFields()
	err := dec.Decode(&cmd.Change)
	if err == nil {
		if _, more := dec.Token(); more != io.EOF {
			err = errors.New("unexpected data after the JSON object")
		} else {
			err = cmd.checkSelectors()
		}
	}
	if err != nil {
		writeError(w, http.StatusBadRequest, "decode request body: %v", err)
		return
	}

	if reason := h.denyReason(cmd); reason != "" {
		writeError(w, http.StatusForbidden, "%s", reason)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), changeTimeout)
	defer cancel()
	res := h.execute(ctx, cmd)
	// Only a node that is not the leader answers 421.
	if res.Code == http.StatusMisdirectedRequest {
		res = h.forward(ctx, cmd)
	}
	writeJSON(w, res.Code, res.Body)
}

// command is an authorized change, in the form in which members forward it to the leader.
type command struct {
	Path     string          `json:"path"`
	Change   adminapi.Change `json:"change"`
	Operator operator        `json:"operator"`
}

// result is the HTTP response to a command.
type result struct {
	Code int `json:"code"` // HTTP status
	Body any `json:"body"`
}

// execute applies a change on this node and records the operator and the outcome in the audit log.
func (h *handler) execute(ctx context.Context, cmd command) result {
	f := h.changes()[cmd.Path]
	if f == nil {
		text := "unknown change " + printable(cmd.Path) + ": the leader's version does not support it"
		return result{http.StatusNotFound, adminapi.ErrorBody{Error: text}}
	}

	done, err := f(ctx, cmd)
	if errors.Is(err, cluster.ErrNotLeader) || errors.Is(err, frontend.ErrNotLeading) {
		// The node that executes the change writes the audit log.
		return h.errorResult(err)
	}

	if !cmd.Change.DryRun {
		h.audit(cmd, done, err)
	}
	if err != nil {
		return h.errorResult(err)
	}
	return h.changed(done)
}

// forward sends the command to the leader over the peer port. If that is not possible, the result names
// the leader.
func (h *handler) forward(ctx context.Context, cmd command) result {
	raw, err := json.Marshal(cmd)
	if err != nil {
		return h.errorResult(err)
	}
	answer, err := h.cfg.Node.Relay(ctx, raw)
	if errors.Is(err, cluster.ErrNotLeader) {
		return h.errorResult(err)
	}

	var res struct {
		Code int             `json:"code"`
		Body json.RawMessage `json:"body"`
	}
	if err == nil {
		err = json.Unmarshal(answer, &res)
	}
	if err == nil && !isFinalStatus(res.Code) {
		err = fmt.Errorf("decode the leader's response: invalid status %d", res.Code)
	}

	// The leader may have executed the command, so the outcome is unknown without a valid response.
	if err != nil {
		return h.errorResult(fmt.Errorf("%w: %w", fsm.ErrUnknown, err))
	}
	return result{res.Code, res.Body}
}

// Relayed executes a change or a read that the member from has forwarded. That member authenticated the operator;
// this node checks the operator's permissions again.
func (s *Server) Relayed(ctx context.Context, from string, raw json.RawMessage) json.RawMessage {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	var read relayedRead
	if json.Unmarshal(raw, &read) == nil && read.URL != "" {
		answer, _ := json.Marshal(s.h.serveRelayed(ctx, from, read)) // it has only numbers, strings and bytes
		return answer
	}

	var cmd command
	res := result{http.StatusBadRequest, adminapi.ErrorBody{Error: "decode forwarded change: malformed request"}}
	if json.Unmarshal(raw, &cmd) == nil {
		cmd.Operator.Addr += " via " + from
		if reason := s.h.denyReason(cmd); reason != "" {
			res = result{http.StatusForbidden, adminapi.ErrorBody{Error: reason}}
		} else {
			res = s.h.execute(ctx, cmd)
		}
	}

	answer, err := json.Marshal(res)
	if err != nil {
		return nil
	}
	return answer
}

func (h *handler) audit(cmd command, done adminapi.Changed, err error) {
	c := cmd.Change
	who := cmd.Operator
	args := []any{"change", cmd.Path, "operator", who.Name, "from", who.Addr}
	fields := []struct{ name, value string }{
		{"member", c.Node}, {"addr", c.Addr}, {"key", c.Key}, {"token", c.Token},
		{"prefix", c.Prefix}, {"identity", c.Identity}, {"through_token", c.ThroughToken},
	}
	for _, f := range fields {
		if f.value != "" {
			args = append(args, f.name, f.value)
		}
	}

	switch {
	case errors.Is(err, fsm.ErrUnknown), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		h.cfg.Logger.Warn("operator change has an unknown outcome", append(args, "reason", err)...)
		done.Done = "outcome of " + cmd.Path + " is unknown"
	case errors.Is(err, errGrantGone): // the answer that every waiting "holdfast break" gets in the end
		return
	case err != nil:
		h.cfg.Logger.Warn("operator change failed", append(args, "reason", err)...)
		return
	default:
		h.cfg.Logger.Warn("operator change applied", append(args, "done", done.Done)...)
	}

	h.eventLog.add(adminapi.Event{
		At:       time.Now(),
		Kind:     adminapi.EventOperator,
		Text:     fmt.Sprintf("%s, by %s", done.Done, who),
		Key:      c.Key,
		Prefix:   c.Prefix,
		Token:    c.Token,
		Identity: c.Identity,
	})
}

// errorResult maps the error of a change to a response: 421 not the leader, 409 rejected, 404 or 410 no such
// grant, 504 outcome unknown, 503 retry.
func (h *handler) errorResult(err error) result {
	code := http.StatusServiceUnavailable
	body := adminapi.ErrorBody{Error: err.Error()}
	switch {
	case errors.Is(err, cluster.ErrNotLeader), errors.Is(err, frontend.ErrNotLeading):
		code = http.StatusMisdirectedRequest
		s := h.cfg.Node.Status()
		body.Leader = s.LeaderID
		body.LeaderAdminAddr = s.LeaderAdminAddr
	case errors.Is(err, cluster.ErrRefused):
		code = http.StatusConflict
	case errors.Is(err, errGrantGone): // it wraps ErrNotHeld, so it must come first
		code = http.StatusGone
	case errors.Is(err, frontend.ErrNotHeld):
		code = http.StatusNotFound
	case errors.Is(err, fsm.ErrUnknown):
		code = http.StatusGatewayTimeout
	}
	return result{code, body}
}

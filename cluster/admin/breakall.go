package admin

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

const (
	breakAllPath = "/v1/locks/break-all"
	// breakAllSlice is how long one request breaks grants before it reports that there are more.
	breakAllSlice = 5 * time.Second
	// previewLocks is the number of grants that a dry run lists.
	previewLocks = 20
)

// selection is the grants that an operator has asked to break.
type selection struct {
	adminapi.Change
	by         string // the operator
	through    uint64
	view       *fsm.Frozen
	mayBreak   func(key string) bool
	firstToken func(g *fsm.Grant) uint64
}

func (s *selection) matches(g *fsm.Grant) bool {
	holderMatches := s.Identity == "" || g.Identity == s.Identity
	selected := holderMatches && strings.HasPrefix(g.Key, s.Prefix)
	return selected && s.existedAtThrough(g) && g.Deadline > s.view.Clock()
}

// existedAtThrough reports whether the lock of g was granted by the time of the token through. A gateway's lock can have
// got a higher token since.
func (s *selection) existedAtThrough(g *fsm.Grant) bool {
	return g.Token <= s.through || s.firstToken(g) <= s.through
}

func (cmd *command) breaksMany() bool { return cmd.Path == breakAllPath || cmd.Path == gracefulAllPath }

// checkSelectors rejects fields that the route would ignore, such as a dry run of another change.
func (cmd *command) checkSelectors() error {
	c := cmd.Change
	selectsOne := c.Key != "" || c.Token != ""
	selectsMany := c.Prefix != "" || c.Identity != ""
	hasBreakAllField := selectsMany || c.ThroughToken != "" || c.DryRun

	switch {
	case !cmd.breaksMany() && hasBreakAllField:
		return errors.New("only the break-all routes take prefix, identity, through_token and dry_run")
	case cmd.Path != pausePath && c.PauseMS != nil:
		return errors.New("only " + pausePath + " takes pause_ms")
	case cmd.breaksMany() && (selectsOne || !selectsMany):
		return errors.New("select the grants with prefix, identity or both")
	}
	return nil
}

// mayBreakAll reports whether an operator may break every key with the prefix or, without one, any key.
func (h *handler) mayBreakAll(who, prefix string) bool {
	if prefix == "" {
		return h.cfg.Access.MayAny(who, secure.Break)
	}
	return h.cfg.Access.May(who, secure.Break, []byte(prefix))
}

// breakAll breaks the selected grants, or describes them.
func (h *handler) breakAll(ctx context.Context, cmd command) (adminapi.Changed, error) {
	if h.cfg.Node.Status().Role != cluster.RoleLeader {
		return adminapi.Changed{}, cluster.ErrNotLeader
	}

	select { // each view can retain a copy of the table
	case h.breaking <- struct{}{}:
		defer releaseSlot(h.breaking)
	case <-ctx.Done():
		return adminapi.Changed{}, errors.New("other locks are being broken: try again")
	}

	mayBreak := func(key string) bool { return h.cfg.Access.May(cmd.Operator.Name, secure.Break, []byte(key)) }
	s := selection{
		Change: cmd.Change, by: cmd.Operator.String(), view: h.cfg.Locks.Freeze(),
		mayBreak: mayBreak, firstToken: h.cfg.Clients.FirstToken,
	}
	defer s.view.Release()

	s.through = s.view.LastToken()
	if s.ThroughToken != "" {
		var err error
		if s.through, err = strconv.ParseUint(s.ThroughToken, 10, 64); err != nil {
			return adminapi.Changed{}, fmt.Errorf("%w: through_token %s is not a number", cluster.ErrRefused, printable(s.ThroughToken))
		}
	}

	m := &adminapi.Matched{ThroughToken: strconv.FormatUint(s.through, 10)}
	if s.DryRun {
		h.preview(m, &s, cmd.Operator.Name)
		verb := "would break "
		if cmd.graceful() {
			verb = "would gracefully break "
		}
		return adminapi.Changed{Done: verb + s.describe(m.Grants), Matched: m}, nil
	}

	breakSlice := h.breakSlice
	if cmd.graceful() {
		breakSlice = h.breakSliceGracefully
	}
	done, err := breakSlice(ctx, m, &s)
	if err != nil && m.Grants == 0 {
		return adminapi.Changed{}, err
	}
	m.More = m.More || err != nil // the next request meets the error, if it lasts
	return done, nil
}

// slice yields the selected grants that pass the filter. After breakAllSlice it stops, and sets m.More.
func (s *selection) slice(m *adminapi.Matched, filter func(fsm.Grant) bool) iter.Seq[fsm.Grant] {
	end := time.Now().Add(breakAllSlice)
	return func(yield func(fsm.Grant) bool) {
		s.view.Grants(func(g fsm.Grant) bool {
			if !s.matches(&g) || !s.mayBreak(g.Key) || !filter(g) {
				return true
			}

			// Yield this grant even if the time is up, so that every request makes progress.
			m.More = time.Now().After(end)
			return yield(g) && !m.More
		})
	}
}

// breakSlice breaks one request's share of the selection. The result is valid even after an error.
func (h *handler) breakSlice(ctx context.Context, m *adminapi.Matched, s *selection) (adminapi.Changed, error) {
	broken, err := h.cfg.Clients.BreakAll(ctx, s.slice(m, func(fsm.Grant) bool { return true }), s.by)
	m.Grants = broken
	return adminapi.Changed{Done: "broke " + s.describe(broken), Matched: m}, err
}

// breakSliceGracefully is the graceful form of breakSlice.
func (h *handler) breakSliceGracefully(ctx context.Context, m *adminapi.Matched, s *selection) (adminapi.Changed, error) {
	// Broken grants stay in the table. Skip them, or every request would spend its time on the same ones.
	var skipped int
	var deadline time.Duration
	broken, last, err := h.cfg.Clients.BreakGracefully(ctx, s.slice(m, func(g fsm.Grant) bool {
		if g.Released {
			skipped++
			deadline = max(deadline, g.Deadline)
		}
		return !g.Released
	}), s.by)

	m.Grants = broken
	done := adminapi.Changed{Done: "gracefully broke " + s.describe(broken), Matched: m}
	if skipped > 0 {
		done.Done += fmt.Sprintf(", besides %d already ending", skipped)
	}
	remaining := max(deadline, last.Deadline) - h.cfg.Node.Status().Clock
	return withFreeIn(done, ceilMS(remaining)), err
}

// preview fills in what a dry run reports.
func (h *handler) preview(m *adminapi.Matched, s *selection, who string) {
	var first []fsm.Grant
	m.Identities = make(map[string]int)
	for g := range s.view.Grants {
		if !s.matches(&g) {
			continue
		}
		if !s.mayBreak(g.Key) {
			m.Forbidden++
			continue
		}

		m.Grants++
		if g.Identity != "" {
			m.Identities[g.Identity]++
		}

		// Keep only the first previewLocks grants, in order. A full list drops its last one.
		if i, _ := slices.BinarySearchFunc(first, g, compareGrants); i < previewLocks {
			first = slices.Insert(first[:min(len(first), previewLocks-1)], i, g)
		}
	}

	waiters := h.waiters(first, false)
	for i, g := range first {
		l := newLock(g, s.view.Clock())
		if !h.mayQuery(who, g.Key) {
			hideValue(&l)
		}
		if waiters != nil {
			l.Waiters = &waiters[i]
		}
		m.Locks = append(m.Locks, l)
	}
}

// describe names n of the selected grants, for a message.
func (s *selection) describe(n int) string {
	text := plural.Count(n, "lock")
	if s.Prefix != "" {
		text += " with the prefix " + escape.Text(s.Prefix)
	}
	if s.Identity != "" {
		text += " held by " + escape.Text(s.Identity)
	}
	return text
}

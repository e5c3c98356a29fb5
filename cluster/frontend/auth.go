package frontend

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire"
)

// Limits for a session that must authenticate and has not done so yet. It can leave 1 KiB unread in
// total, because the writer may hold as much again as is pending.
const (
	unauthenticatedBytes    = 512
	unauthenticatedInflight = 8
)

// authState is a session's authentication state.
type authState struct {
	identity   string // set before the first request is submitted, then immutable
	pooledAs   string // the identity in Server.pools; the reader writes it under Server.mu
	gotRequest bool   // owned by the reader: a request or a secret has arrived
	// authDeadline is the time by which the client must authenticate, or zero if it need not. It is
	// owned by the reader.
	authDeadline time.Time
	credential   atomic.Pointer[credential] // the source of identity, if there are access rules
	denialLogged atomic.Bool                // a denial has been logged
}

// mustAuthenticate reports whether the session has yet to present a credential that the access rules know.
func (a *authState) mustAuthenticate() bool { return !a.authDeadline.IsZero() }

// credential is an authenticated identity. proof is set if the client used a secret, and zero if it used
// a certificate.
type credential struct {
	identity string
	proof    secure.Proof
}

func (c *credential) valid(rules *secure.Access) bool {
	if c.proof == (secure.Proof{}) {
		return rules.Knows(c.identity)
	}
	return rules.Who(c.proof) == c.identity
}

// authenticateTLS runs the TLS handshake, if TLS is configured, and takes the client's identity from its
// certificate.
func (s *session) authenticateTLS() error {
	cfg := &s.srv.cfg
	if t := s.tls; t != nil {
		_ = t.SetDeadline(time.Now().Add(cfg.FirstFrameTimeout))
		err := secure.Handshake(context.Background(), t.Conn)
		if certs := t.ConnectionState().PeerCertificates; err == nil && len(certs) > 0 {
			s.identity, err = secure.NameOf(certs[0]) // the handshake has just verified it
		}

		if err != nil {
			if !errors.Is(err, net.ErrClosed) && !secure.IsHangup(err) {
				s.srv.rejectHandshake(s, err)
			}
			if plain := (tls.RecordHeaderError{}); errors.As(err, &plain) && plain.Conn != nil {
				// Tell a plaintext client what is wrong, in the wire protocol.
				refusal := wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden, Text: []byte("this port requires TLS")}
				frame, _ := wire.AppendReply(nil, &refusal)
				_, _ = plain.Conn.Write(frame)
			}
			return err
		}

		_ = t.SetDeadline(time.Time{})
		t.Start(cfg.WriteTimeout)
	}

	if cfg.Access != nil && s.identity != "" {
		s.credential.Store(&credential{identity: s.identity})
	}
	// Check only after storing the credential, because the rules can change at any time.
	if cfg.Access != nil && !cfg.Access.Knows(s.identity) { // an identity missing from the rules is unauthenticated
		s.authDeadline = time.Now().Add(cfg.FirstFrameTimeout)
		s.setLimits(unauthenticatedInflight, unauthenticatedBytes)
	} else if s.identity == "" { // a session with an identity leaves at its first frame, in admitIdentity
		s.srv.unauthenticated.Leave(s.conn)
	}
	return nil
}

// markAuthenticated lifts the limits of an unauthenticated session.
func (s *session) markAuthenticated() {
	s.authDeadline = time.Time{}
	s.srv.unauthenticated.Leave(s.conn)
	s.setLimits(s.srv.cfg.MaxInflightPerSession, s.srv.cfg.WriteBufferBytes)
}

func (s *session) setLimits(inflight, bytes int) {
	s.flowMu.Lock()
	s.maxInflight = inflight
	s.flowMu.Unlock()
	s.out.setLimit(bytes)
}

// authenticateSecret answers a secret frame. An unknown secret closes the session, so that each guess
// costs a new connection.
func (s *session) authenticateSecret(req *wire.Request) error {
	refuse := func(code wire.Code, reason string) error {
		s.recordDenial("", reason)
		return s.refuse(&wire.Refusal{Code: code, Owner: req.Owner, Reason: reason, Fatal: true})
	}
	if s.gotRequest {
		return refuse(wire.CodeLateHello, "a secret must be sent only once, before any request")
	}

	s.gotFrame = true
	s.gotRequest = true
	if s.srv.cfg.Access != nil {
		identity, err := s.checkSecret(req.Text, s.tls != nil)
		if err != nil {
			return refuse(wire.CodeBadSecret, err.Error())
		}
		s.identity = identity
		s.nameClient()
		if err := s.applyIdentityLimits(req); err != nil {
			return err
		}
		s.markAuthenticated()
	}

	s.out.put(&wire.Reply{Op: wire.OpKnown, Owner: req.Owner}, grantRef{})
	s.flushIfIdle()
	return nil
}

// checkSecret returns the identity that a secret belongs to, and makes it the session's credential.
func (s *session) checkSecret(secret []byte, encrypted bool) (string, error) {
	cfg := &s.srv.cfg
	if !encrypted && !cfg.PlainSecrets && !secure.Local(s.conn) {
		return "", errors.New("the secret was sent over an unencrypted connection: use TLS and rotate the secret")
	}

	proof := secure.ProofOf(secret)
	identity := cfg.Access.Who(proof)
	s.credential.Store(&credential{identity, proof})

	// Check again: the rules may have changed before enforceRules could see the credential.
	if identity == "" || cfg.Access.Who(proof) != identity {
		return "", errors.New("unknown secret")
	}
	return identity, nil
}

// authorized reports whether the access rules allow a request.
func (s *session) authorized(req *wire.Request) bool {
	right := secure.Acquire
	switch req.Op {
	case wire.OpPing, wire.OpCancel:
		return true
	case wire.OpQuery, wire.OpHolders, wire.OpFind:
		right = secure.Query
	}
	return s.srv.cfg.Access.May(s.identity, right, req.Text)
}

// rejectForbidden answers a request that the access rules do not allow.
func (s *session) rejectForbidden(req *wire.Request) error {
	reason := "permission denied for this operation and key"
	if s.identity == "" {
		reason = "not authenticated: present a certificate or secret"
	}
	key := string(req.Text)
	s.recordDenial(key, reason)
	return s.refuse(&wire.Refusal{Code: wire.CodeForbidden, Owner: req.Owner, Reason: denialText(reason, s.identity, key)})
}

// denialText adds the identity and the key to the reason of a denial, because a client often knows neither which of its
// credentials counted nor which of its keys was meant. Both are quoted, and shortened so that the text fits a reply.
func denialText(reason, identity, key string) string {
	if identity == "" {
		return reason
	}

	for runes := wire.MaxTextLen; ; runes /= 2 {
		text := fmt.Sprintf("%s (identity %s, key %s)", reason, quoteStart(identity, runes), quoteStart(key, runes))
		if len(text) <= wire.MaxTextLen {
			return text
		}
	}
}

// quoteStart quotes at most the given number of runes of text.
func quoteStart(text string, runes int) string {
	if utf8.RuneCountInString(text) <= runes {
		return strconv.Quote(text)
	}
	return fmt.Sprintf("%.*q...", runes, text)
}

// recordDenial counts an authentication or authorization failure and logs the first of each session.
// Logging is also rate-limited for unauthenticated clients, which can open any number of sessions.
func (s *session) recordDenial(key, reason string) {
	s.srv.stats.forbidden.Add(1)
	firstDenial := s.denialLogged.CompareAndSwap(false, true)
	if firstDenial && (s.identity != "" || s.srv.allowWarning()) {
		s.srv.log.Warn("denied a client request; further denials in this session are counted but not logged",
			"from", s.addr, "identity", s.identity, "label", *s.label.Load(), "key", key, "reason", reason)
	}
}

// rejectHandshake counts a failed TLS handshake. Such clients keep retrying, so logging is rate-limited
// across all of them.
func (s *Server) rejectHandshake(sess *session, err error) {
	s.stats.forbidden.Add(1)
	if s.allowWarning() {
		s.log.Warn("rejected a client connection", "from", sess.addr, "reason", err)
	}
}

// allowWarning limits warnings that clients can trigger at will to one per second.
func (s *Server) allowWarning() bool {
	now := int64(s.mono())
	last := s.lastWarningAt.Load()
	due := last == 0 || now-last > int64(time.Second)
	return due && s.lastWarningAt.CompareAndSwap(last, now)
}

// enforceRules runs after the access rules change. It rejects queued acquires that are no longer allowed
// and closes sessions whose secret or certificate is no longer valid.
func (s *Server) enforceRules() {
	s.do(s.q.rejectForbiddenWaiters)

	s.mu.Lock()
	defer s.mu.Unlock()
	for sess := range s.sessions {
		if c := sess.credential.Load(); c != nil && !c.valid(s.cfg.Access) {
			s.log.Warn("closing session: its secret or certificate is no longer valid", "from", sess.addr, "identity", c.identity)
			sess.abort()
		}
	}
}

// rejectForbiddenWaiters refuses the queued acquires and watchers that the current access rules do not allow.
func (q *sequencer) rejectForbiddenWaiters() {
	var forbidden []*waiter // collected first, because dequeue reorders q.waits
	for _, w := range q.waits {
		var allowed bool
		if w.isWatcher() {
			allowed = q.mayQuery(w.sess, w.watch.page.key)
		} else {
			allowed = q.mayAcquire(w.sess, w.key.key)
		}
		if !allowed {
			forbidden = append(forbidden, w)
		}
	}

	q.removeWaiters(forbidden, func(w *waiter) {
		if w.isWatcher() {
			q.replyWatchRevoked(w.sess, w.owner, w.watch.page.key)
		} else {
			q.replyRevoked(w.sess, w.owner, w.key.key)
		}
	})
}

// replyRevoked answers an acquire that was allowed when it was read but no longer is.
func (q *sequencer) replyRevoked(s *session, owner uint64, key string) {
	q.deny(s, owner, key, "permission to acquire this lock was revoked")
}

// replyWatchRevoked is replyRevoked for a holders request.
func (q *sequencer) replyWatchRevoked(s *session, owner uint64, key string) {
	q.deny(s, owner, key, "permission to query this lock was revoked")
}

func (q *sequencer) deny(s *session, owner uint64, key, reason string) {
	s.recordDenial(key, reason)
	q.refuse(s, owner, wire.CodeForbidden, denialText(reason, s.identity, key))
}

// replyNotOwner answers a release or keep of a grant that belongs to another identity.
func (q *sequencer) replyNotOwner(r *record) {
	q.deny(r.sess, r.owner, r.key.key, "only the client that acquired the lock may use its token, and this is another client")
}

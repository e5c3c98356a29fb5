package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/wire"
)

// nodeConn is a connection that has completed the handshake.
type nodeConn struct {
	addr       target
	conn, raw  net.Conn
	replies    *wire.ReplyReader
	peer       identity
	term       term
	roundTrip  time.Duration // of the first reply
	moved      *movedError   // nil if the node leads
	subscribed bool          // the node keeps the connection open and announces leaders; otherwise a redirect has closed it
	spreadMS   uint32
}

// movedError reports that the server is not the leader.
type movedError struct {
	leader string
	peer   identity // of the server that redirected
}

func (e *movedError) Error() string {
	if e.leader == "" {
		return "not the leader, and no leader is known"
	}
	return "not the leader, redirects to " + e.leader
}

// A handshaker holds the parameters of one handshake.
type handshaker struct {
	cfg     *config
	closers *sync.WaitGroup   // see asyncCloseConn
	warn    func(text string) // does not block
	target  target
	address string // target, resolved
	expect  expectation
	probe   uint64 // see probeOwner
}

// attempt opens one connection and greets the server in the given protocol version. The dial timeout applies to each
// step that takes a round trip: connecting, TLS, the hello, and the rest. So a distant node gets the time that it needs,
// while a silent one is given up as soon as a near one would be.
func (h handshaker) attempt(ctx context.Context, version uint8) (*nodeConn, error) {
	t := h.target
	timeout := h.cfg.dialTimeout
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := stepTimer{expire: func() { cancel(context.DeadlineExceeded) }}
	limit.start(timeout)
	defer limit.stop()

	dialCtx := ctx
	if h.cfg.dial != nil { // a custom dialer enforces the limit itself
		limit.stop()
		var cancelDial context.CancelFunc
		dialCtx, cancelDial = context.WithTimeout(ctx, timeout)
		defer cancelDial()
	}
	raw, err := h.connect(dialCtx, h.address)
	if err != nil {
		return nil, dialError{err}
	}

	limit.start(timeout)
	_ = raw.SetDeadline(time.Time{}) // a custom dialer may have left one
	raw = withAsyncClose(raw, h.closers)
	// Close the connection when ctx is done. That interrupts any I/O, even on a connection from a custom
	// dialer.
	stopClosing := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stopClosing()

	watched := limit.watch(raw)
	var conn net.Conn = watched
	in := &headConn{Conn: conn}
	var kept *clientconf.KeptFiles
	if h.cfg.tls != nil {
		conn, kept, err = h.startTLS(ctx, in, t.Name, watched)
		if err != nil {
			_ = raw.Close()
			err = cmp.Or(context.Cause(ctx), err)
			if errors.Is(err, context.DeadlineExceeded) {
				err = explained{err, "connected, but the TLS handshake timed out"}
			}
			return nil, withKeptFiles(explainHandshake(t.Name, in.head, err), kept)
		}
		in = &headConn{Conn: conn}
	}

	nc := &nodeConn{addr: t, conn: conn, raw: raw, replies: wire.NewReplyReader2(in)}
	err = h.probeLeader(nc, version, func() { limit.start(timeout) })
	staysOpen := nc.moved == nil || nc.subscribed
	if err == nil && staysOpen {
		closedByCtx := !stopClosing() // ctx may have ended just after the pong
		if closedByCtx {
			err = ctx.Err()
		}
	}
	if err != nil || !staysOpen {
		reset(raw)
	}
	if err == nil {
		return nc, nil
	}

	if ctx.Err() != nil {
		err = fmt.Errorf("no reply: %w", context.Cause(ctx))
	}
	return nil, withKeptFiles(explainHandshake(t.Name, in.head, err), kept)
}

// withKeptFiles names the unusable TLS files, if any, in the error of a handshake. It does so for every error, because
// a node's rejection of the kept certificate can arrive as an alert, a refusal or a reset.
func withKeptFiles(err error, kept *clientconf.KeptFiles) error {
	if kept == nil {
		return err
	}
	return fmt.Errorf("%w (%w)", terse{err}, kept)
}

// startTLS runs the TLS handshake. By default the certificate must be valid for the host in name, whichever
// of its addresses was dialed. It also reports whether it has used the last valid version of a TLS file.
func (h handshaker) startTLS(ctx context.Context, raw net.Conn, name string, watched *stepConn) (net.Conn, *clientconf.KeptFiles, error) {
	conf, err := h.cfg.tls()
	kept, _ := errors.AsType[*clientconf.KeptFiles](err)
	if kept != nil {
		kept.WarnOnce(h.warn)
	} else if err != nil {
		return nil, nil, err
	}
	if conf == nil {
		return nil, nil, errors.New("the WithTLSFrom function returned a nil configuration")
	}

	conf = conf.Clone()
	if conf.ServerName == "" {
		conf.ServerName, _, _ = net.SplitHostPort(name)
	}
	conn, err := watched.handshakeTLS(ctx, raw, conf)
	return conn, kept, err
}

// reset closes a connection with a TCP RST, discarding unsent data. A normal close would leave the port in
// TIME_WAIT for a minute. While there is no leader, thousands of clients behind one IP address connect many
// times a second and would run out of ports.
func reset(raw net.Conn) {
	if tcp, ok := raw.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = raw.Close()
}

// connect opens the TCP connection. The step timer ends a dial by cancelling ctx, which is reported as a timeout.
func (h handshaker) connect(ctx context.Context, address string) (net.Conn, error) {
	if h.cfg.dial != nil {
		return h.cfg.dial(ctx, "tcp", address)
	}

	conn, err := h.cfg.dialer.Connect(ctx, "tcp", address)
	if err != nil && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		err = fmt.Errorf("dial tcp %s: %w", address, os.ErrDeadlineExceeded)
	}
	return conn, err
}

// probeLeader sends the hello, the secret and a ping, and reads the replies. Only the leader sends a pong.
// They go in one write, unless the secret has to wait for the reply to the hello; see withholdsSecret.
// nextStep restarts the time limit.
func (h handshaker) probeLeader(nc *nodeConn, version uint8, nextStep func()) error {
	cfg := h.cfg
	helloOwner := newOwner()
	secretOwner := newOwner()
	pingOwner := newOwner()
	if version == wire.Version2 {
		helloOwner = wire.StandbyOwner // asks to subscribe
		pingOwner = h.probe
	}

	var buf []byte
	withholdSecret := h.withholdsSecret(version)
	if cfg.label != "" || version == wire.Version2 || withholdSecret {
		buf, _ = wire.AppendRequest(buf, &wire.Request{Op: wire.OpHello, Version: version, Owner: helloOwner, Text: []byte(cfg.label)})
	}
	firstWrite := len(buf)
	buf, err := cfg.appendSecret(buf, secretOwner)
	if err != nil {
		return err
	}
	buf, _ = wire.AppendRequest(buf, &wire.Request{Op: wire.OpPing, Owner: pingOwner})
	if !withholdSecret {
		firstWrite = len(buf)
	}

	nextStep()
	begin := time.Now()
	// If the write fails, so does the read, and only the read returns the alert with which a TLS 1.3 server
	// rejects the client's certificate.
	_, _ = nc.conn.Write(buf[:firstWrite])

	awaitsWelcome := version != wire.Version
	for {
		var reply wire.Reply
		if err := nc.replies.Read(&reply); err != nil {
			return err
		}

		if awaitsWelcome {
			nc.roundTrip = time.Since(begin)
			nextStep()
			nc.peer, err = h.checkWelcome(&reply, helloOwner)
			if err != nil {
				return err
			}
			awaitsWelcome = false
		}

		// A node that has subscribed the session answers the probe with a view, whether it leads or not.
		nc.subscribed = reply.Op == wire.OpView && nc.peer.version2()
		nc.spreadMS = reply.SpreadMS
		answersPing := (reply.Op == wire.OpPong || reply.Op == wire.OpLeader || nc.subscribed) && reply.Owner == pingOwner
		answersHello := (reply.Op == wire.OpHelloOK || reply.Op == wire.OpWelcome) && reply.Owner == helloOwner
		answersSecret := reply.Op == wire.OpKnown && reply.Owner == secretOwner
		switch {
		case reply.Op == wire.OpMoved:
			nc.moved = &movedError{string(reply.Text), nc.peer}
			return nil
		case nc.subscribed && reply.Role != wire.RoleLeader:
			nc.moved = &movedError{string(reply.Text), nc.peer}
			nc.term = term{node: reply.Node}
			return nil
		case reply.Op == wire.OpRefused:
			return refusal(&reply)
		case answersHello && withholdSecret:
			withholdSecret = false
			nextStep()
			_, _ = nc.conn.Write(buf[firstWrite:])
		case answersHello, answersSecret: // the answer to the ping follows
		case answersPing && nc.peer.version2() && !nc.peer.hasID():
			// The node leads, so it has joined a cluster since its welcome. The next handshake shows which.
			return errNotJoined
		case answersPing:
			nc.term = term{reply.Epoch, reply.Node}
			nc.roundTrip = cmp.Or(nc.roundTrip, time.Since(begin)) // version 1 has no welcome to measure
			return nil
		default:
			return fmt.Errorf("unexpected reply %q during the handshake", byte(reply.Op))
		}
	}
}

// withholdsSecret reports whether the secret must wait for the reply to the hello: because the node's identity could be
// wrong, or because the node may expect TLS, in which case the secret would cross the network in clear text for nothing.
func (h handshaker) withholdsSecret(version uint8) bool {
	checksIdentity := version != wire.Version && h.expect.restricts()
	return h.cfg.secret != nil && (checksIdentity || h.cfg.tls == nil)
}

// checkWelcome checks the first reply after a version 2 hello and returns the server's identity. A server that
// carries on without a welcome counts as version 1.
func (h handshaker) checkWelcome(reply *wire.Reply, hello uint64) (peer identity, err error) {
	switch {
	case reply.Op == wire.OpRefused && reply.Code == wire.CodeBadVersion:
		return peer, errVersion1
	case reply.Op == wire.OpRefused:
		return peer, refusal(reply)
	case reply.Op == wire.OpWelcome && reply.Owner == hello:
		peer = identity{string(reply.Text), reply.ClusterID, reply.Version}
	}
	return peer, h.expect.check(peer)
}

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
	leader     string
	peer       identity // of the server that redirected
	awaitsInit bool     // see wire.RoleAwaitsInit
}

// movedBy returns the error for a view from a node that does not lead.
func movedBy(view *wire.Reply, peer identity) *movedError {
	return &movedError{leader: string(view.Text), peer: peer, awaitsInit: view.Role == wire.RoleAwaitsInit}
}

func (e *movedError) Error() string {
	if e.awaitsInit {
		return "not a member of a cluster yet"
	}
	if e.leader == "" {
		return "not the leader, and no leader is known"
	}
	return "not the leader, redirects to " + e.leader
}

// errTooOld is the result of a handshake with a node that refuses protocol version 2, that would close the session at
// wire.OpRun, or that does not say in which term it leads. A closed connection is no sign of any of these: a full node
// or a tunnel may close one at any moment.
var errTooOld = unsupported("the node is too old for this client; upgrade it to release 0.20 or later")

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

// run opens one connection and greets the server. The dial timeout applies to each
// step that takes a round trip: connecting, TLS, the hello, and the rest. So a distant node gets the time that it needs,
// while a silent one is given up as soon as a near one would be.
func (h handshaker) run(ctx context.Context) (*nodeConn, error) {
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
	err = h.probeLeader(nc, func() { limit.start(timeout) })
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

// probeLeader sends the hello, the secret and a probe, and reads the replies.
// They go in one write, unless the secret has to wait for the welcome; see withholdsSecret.
// nextStep restarts the time limit.
func (h handshaker) probeLeader(nc *nodeConn, nextStep func()) error {
	hello := wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: wire.StandbyOwner, Text: []byte(h.cfg.label)}
	buf, _ := wire.AppendRequest(nil, &hello)
	firstWrite := len(buf)

	secretOwner := newOwner()
	buf, err := h.cfg.appendSecret(buf, secretOwner)
	if err != nil {
		return err
	}
	buf, _ = wire.AppendRequest(buf, &wire.Request{Op: wire.OpPing, Owner: h.probe})
	if !h.withholdsSecret() {
		firstWrite = len(buf)
	}

	nextStep()
	begin := time.Now()
	// If the write fails, so does the read, and only the read returns the alert with which a TLS 1.3 server
	// rejects the client's certificate.
	_, _ = nc.conn.Write(buf[:firstWrite])
	if err := h.readWelcome(nc); err != nil {
		return err
	}
	nc.roundTrip = time.Since(begin)

	nextStep()
	if firstWrite < len(buf) {
		_, _ = nc.conn.Write(buf[firstWrite:])
	}
	return h.readProbeAnswer(nc, secretOwner)
}

// withholdsSecret reports whether the secret must wait for the reply to the hello: because the node's identity could be
// wrong, or because the node may expect TLS, in which case the secret would cross the network in clear text for nothing.
func (h handshaker) withholdsSecret() bool {
	return h.cfg.secret != nil && (h.expect.restricts() || h.cfg.tls == nil)
}

// readWelcome reads the reply to the hello into nc, and checks the server's identity.
func (h handshaker) readWelcome(nc *nodeConn) error {
	var reply wire.Reply
	if err := nc.replies.Read(&reply); err != nil {
		return err
	}

	switch {
	case reply.Op == wire.OpRefused && reply.Code == wire.CodeBadVersion:
		return errTooOld
	case reply.Op == wire.OpRefused:
		return refusal(&reply)
	case reply.Op != wire.OpWelcome || reply.Owner != wire.StandbyOwner:
		return unexpectedInHandshake(reply.Op)
	case reply.Version < wire.RevisionRuns:
		return errTooOld
	}

	nc.peer = identity{string(reply.Text), reply.ClusterID}
	return h.expect.check(nc.peer)
}

// readProbeAnswer reads the replies that follow the welcome, and records in nc whether the node leads.
func (h handshaker) readProbeAnswer(nc *nodeConn, secretOwner uint64) error {
	for {
		var reply wire.Reply
		if err := nc.replies.Read(&reply); err != nil {
			return err
		}

		// A node that has subscribed the session answers the probe with a view, whether it leads or not.
		nc.subscribed = reply.Op == wire.OpView
		nc.spreadMS = reply.SpreadMS
		answersProbe := (reply.Op == wire.OpLeader || nc.subscribed) && reply.Owner == h.probe
		switch {
		case reply.Op == wire.OpMoved:
			nc.moved = &movedError{leader: string(reply.Text), peer: nc.peer}
			return nil
		case nc.subscribed && reply.Role != wire.RoleLeader:
			nc.moved = movedBy(&reply, nc.peer)
			nc.term = term{node: reply.Node}
			return nil
		case reply.Op == wire.OpRefused:
			return refusal(&reply)
		case reply.Op == wire.OpKnown && reply.Owner == secretOwner: // the answer to the probe follows
		case reply.Op == wire.OpPong && reply.Owner == h.probe:
			return errTooOld
		case answersProbe && !nc.peer.hasID():
			// The node leads, so it has joined a cluster since its welcome. The next handshake shows which.
			return errNotJoined
		case answersProbe:
			nc.term = term{reply.Epoch, reply.Node}
			return nil
		default:
			return unexpectedInHandshake(reply.Op)
		}
	}
}

func unexpectedInHandshake(op wire.Op) error {
	return fmt.Errorf("unexpected reply %q during the handshake", byte(op))
}

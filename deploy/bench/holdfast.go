package main

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/bench"
	"github.com/holdfast-lock/holdfast/wire"
)

// holdfast is a cluster of three "holdfast serve" processes.
type holdfast struct {
	flags  []string    // extra flags for every node
	secure bool        // mutual TLS on the client and peer ports
	tls    *tls.Config // of the clients
}

func (h *holdfast) start(ctx context.Context, d *deployment) (err error) {
	if h.secure {
		h.tls, err = d.issueCertificates(ctx, d.path)
		if err != nil {
			return err
		}
	}
	for i := range members {
		name := nodeName(i)
		argv := []string{d.path, "serve", "--node-id", name, "--data-dir", name, "--peers", d.peers(),
			"--client-addr", d.addr(i, 0), "--peer-addr", d.addr(i, 1), "--admin-addr", d.addr(i, 2)}
		if h.secure {
			cert, key := certFiles(name)
			argv = append(argv, "--client-tls-cert", cert, "--client-tls-key", key, "--client-tls-ca", caFile,
				"--peer-tls-cert", cert, "--peer-tls-key", key, "--peer-tls-ca", caFile)
		}
		if err := d.startServer(i, append(argv, h.flags...)...); err != nil {
			return err
		}
	}
	return nil
}

func (h *holdfast) dial(ctx context.Context, d *deployment, i int) (net.Conn, error) {
	return d.dialServer(ctx, d.addr(i, 0), h.tls)
}

func (h *holdfast) leads(ctx context.Context, d *deployment, i int) bool {
	conn, err := h.connect(ctx, d, i)
	if err == nil {
		conn.close()
	}
	return err == nil
}

// connect pings the node, which succeeds only on the leader and keeps the session open while it is idle.
func (h *holdfast) connect(ctx context.Context, d *deployment, i int) (connection, error) {
	conn, err := h.dial(ctx, d, i)
	if err != nil {
		return nil, err
	}
	if _, err := exchange(ctx, conn, &wire.Request{Op: wire.OpPing, Owner: 1}, wire.OpPong); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return &rawConn{conn, holdfastCodec{}}, nil
}

// exchange sends a request on an idle connection and checks the op of its reply.
func exchange(ctx context.Context, conn net.Conn, req *wire.Request, want wire.Op) (reply wire.Reply, err error) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err = conn.Write(appendRequest(nil, req)); err == nil {
		err = wire.NewReplyReader(conn).Read(&reply)
	}
	if err == nil && reply.Op != want {
		err = fmt.Errorf("request %c was answered with %c %q", req.Op, reply.Op, reply.Text)
	}
	return reply, err
}

func (h *holdfast) libraries() []library { return []library{{open: h.connectAll}} }

func (h *holdfast) connectAll(ctx context.Context, d *deployment) (*libraryConn, error) {
	cl, err := h.open(ctx, d, d.clientAddrs()...)
	if err != nil {
		return nil, err
	}
	return holdfastConn(cl), nil
}

func (h *holdfast) connectOne(ctx context.Context, d *deployment, i int) (*jobClient, error) {
	cl, err := h.open(ctx, d, d.addr(i, 0))
	if err != nil {
		return nil, err
	}
	hold := func(ctx context.Context, key string) (<-chan struct{}, error) {
		lock, err := cl.Acquire(ctx, key, client.WithLease(jobLease))
		if err != nil {
			return nil, err
		}
		return lock.Lost(), nil
	}
	return &jobClient{holdfastConn(cl), hold}, nil
}

func (h *holdfast) open(ctx context.Context, d *deployment, endpoints ...string) (*client.Client, error) {
	return client.Open(ctx, endpoints, client.WithTLS(h.tls), client.WithDialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
		return d.client.dial(ctx, addr)
	}))
}

func holdfastConn(cl *client.Client) *libraryConn {
	return &libraryConn{locker: func() bench.Locker { return bench.Holdfast(cl)(0) }, done: cl.Close}
}

func (*holdfast) term(ctx context.Context, d *deployment, i int) (float64, error) {
	values, err := metrics(ctx, d.addr(i, 2))
	return values["holdfast_term"], err
}

func appendRequest(dst []byte, req *wire.Request) []byte {
	dst, err := wire.AppendRequest(dst, req)
	if err != nil {
		panic(err) // this program chooses every field
	}
	return dst
}

// holdfastCodec speaks protocol version 1, which the official clients also use for exclusive locks.
type holdfastCodec struct{}

func (holdfastCodec) appendAcquire(dst []byte, c *caller) []byte {
	return appendRequest(dst, &wire.Request{Op: wire.OpAcquire, Wait: 255, Lease: leaseSeconds, Owner: c.owner(), Text: c.key})
}

func (holdfastCodec) appendRelease(dst []byte, c *caller) []byte {
	return appendRequest(dst, &wire.Request{Op: wire.OpRelease, Owner: c.owner(), Token: c.token, Text: c.key})
}

// Frame lengths, from section 5 of wire/PROTOCOL.md.
const (
	acquiredLen = 22
	releasedLen = 10
)

func (holdfastCodec) decode(buf []byte, callers []caller) (*caller, int, error) {
	op, n := wire.Op(buf[0]), releasedLen
	if op == wire.OpAcquired {
		n = acquiredLen
	} else if op != wire.OpReleased {
		return nil, 0, fmt.Errorf("unexpected reply %q", buf[:min(len(buf), 80)])
	}
	if len(buf) < n {
		return nil, 0, nil
	}
	owner := binary.BigEndian.Uint64(buf[1:])
	i := owner>>32 - uint64(callers[0].id)
	if i >= uint64(len(callers)) || callers[i].owner() != owner || callers[i].held != (op == wire.OpReleased) {
		return nil, 0, fmt.Errorf("reply %q answers no request", buf[:n])
	}
	if op == wire.OpAcquired {
		callers[i].token = binary.BigEndian.Uint64(buf[9:])
	}
	return &callers[i], n, nil
}

package adminclient

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/wire"
)

// ErrOtherNode means that an address leads to a follower, or to another cluster.
var ErrOtherNode = errors.New("another node answers")

// LeaderProber checks that addresses lead to the leader of a cluster. Its methods may be called concurrently.
//
// An address may be wrong, so it gets no secret. Its certificate is not verified either: the operator's CA may be only
// that of the admin port, or one node's own certificate.
type LeaderProber struct {
	client    *Client
	cluster   clusterIdentity
	clientTLS bool // on the client and HTTP ports
}

// LeaderProber returns a prober for the ports of a node, whose status has passed AddSettings.
func (c *Client) LeaderProber(node NodeStatus) *LeaderProber {
	clientTLS := c.TLS != nil // a guess, in case the request for the settings has failed
	if setting, known := node.Settings["client-tls-cert"]; known {
		clientTLS = setting == "set"
	}
	return &LeaderProber{c, node.identity(), clientTLS}
}

// dial returns a connection that is closed when ctx ends.
func (p *LeaderProber) dial(ctx context.Context, addr string, withTLS bool) (net.Conn, error) {
	own, err := p.client.tlsConfig()
	if err != nil {
		return nil, err
	}
	conn, err := p.client.dialAny(ctx, addr)
	if err != nil {
		return nil, err
	}

	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if !withTLS {
		return conn, nil
	}

	conf := &tls.Config{InsecureSkipVerify: true}
	conf.ServerName, _, _ = net.SplitHostPort(addr)
	if own != nil {
		conf.Certificates = own.Certificates
		conf.GetClientCertificate = own.GetClientCertificate
	}
	return tls.Client(conn, conf), nil
}

// ClientPort probes an address of the client protocol.
func (p *LeaderProber) ClientPort(ctx context.Context, addr string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := p.dial(ctx, addr, p.clientTLS)
	if err != nil {
		return ClarifyTransportError(err)
	}

	frames, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: 1}) // both are valid
	frames, _ = wire.AppendRequest(frames, &wire.Request{Op: wire.OpPing, Owner: 2})
	if _, err := conn.Write(frames); err != nil {
		return ClarifyTransportError(err)
	}

	replies := wire.NewReplyReader2(conn)
	for {
		var r wire.Reply
		if err := replies.Read(&r); err != nil {
			return ClarifyTransportError(err)
		}

		otherCluster := r.Op == wire.OpWelcome && hex.EncodeToString(r.ClusterID[:]) != p.cluster.id
		switch {
		case otherCluster || r.Op == wire.OpMoved:
			return ErrOtherNode
		case r.Op == wire.OpRefused:
			return errors.New(escape.Text(string(r.Text)))
		case r.Op == wire.OpPong:
			return nil
		}
	}
}

// HTTPPort probes an address of the HTTP API.
func (p *LeaderProber) HTTPPort(ctx context.Context, addr string) error {
	if err := p.get(ctx, addr, "/v1/leader", p.clientTLS); err != nil {
		return err
	}

	// Here that route ignores the headers that name a cluster. A query does not, unless it lacks credentials.
	if err := p.get(ctx, addr, "/v1/holders?key=drill/probe", p.clientTLS); errors.Is(err, ErrOtherNode) {
		return err
	}
	return nil
}

// AdminPort probes an address of the admin API.
func (p *LeaderProber) AdminPort(ctx context.Context, addr string) error {
	return p.get(ctx, addr, "/v1/leader", p.client.TLS != nil)
}

func (p *LeaderProber) get(ctx context.Context, addr, path string, withTLS bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, baseURL("http://", addr)+path, nil)
	if err != nil {
		return err
	}
	req.Header = p.cluster.header()

	dial := func(context.Context, string, string) (net.Conn, error) { return p.dial(ctx, addr, withTLS) }
	resp, err := (&http.Transport{DisableKeepAlives: true, DialContext: dial}).RoundTrip(req)
	if err != nil {
		return ClarifyTransportError(err)
	}
	defer resp.Body.Close()

	body, _ := io.ReadAll(io.LimitReader(resp.Body, 512)) // without it, a 503 is taken for a proxy's
	switch {
	case resp.StatusCode == http.StatusOK:
		return nil
	case resp.StatusCode == http.StatusPreconditionFailed, strings.Contains(string(body), `"not_leader"`):
		return ErrOtherNode
	}
	return errors.New("HTTP " + escape.Text(resp.Status))
}

package drill

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/wire"
)

// Credentials authenticate the drill to a secured cluster. The zero value is for an open cluster.
type Credentials struct {
	TLS    *tls.Config // nil disables TLS
	Secret string
}

func (c *Credentials) options() (opts []client.Option) {
	if c.TLS != nil {
		opts = append(opts, client.WithTLS(c.TLS))
	}
	if c.Secret != "" {
		opts = append(opts, client.WithSecret(c.Secret))
	}
	return opts
}

// dial opens a session that is ready for requests.
func (c *Credentials) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.connect(ctx, addr)
	if err != nil || c.Secret == "" {
		return conn, err
	}
	if err := authenticate(conn, c.Secret); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// connect opens a connection and completes the TLS handshake. It sends no frame.
func (c *Credentials) connect(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if c.TLS != nil {
		conf := c.TLS.Clone()
		if conf.ServerName == "" {
			conf.ServerName, _, _ = net.SplitHostPort(addr)
		}
		secured := tls.Client(conn, conf)
		if err := secured.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, err
		}
		conn = secured
	}
	return conn, nil
}

// authenticate sends the secret and waits until the server accepts it.
func authenticate(conn net.Conn, secret string) error {
	_ = conn.SetDeadline(time.Now().Add(pingTimeout))
	raw, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpSecret, Owner: 1, Text: []byte(secret)})
	if err != nil {
		return err
	}
	if _, err := conn.Write(raw); err != nil {
		return err
	}
	var r wire.Reply
	if err := wire.NewReplyReader(conn).Read(&r); err != nil {
		return err
	}
	if r.Op != wire.OpKnown {
		return fmt.Errorf("%s rejected the secret: %s", conn.RemoteAddr(), r.Text)
	}
	return conn.SetDeadline(time.Time{})
}

package drill

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/holdfast-lock/holdfast/client"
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

package command

import (
	"net"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
)

// listeners are a node's ports, except the peer port, which the node opens itself.
type listeners struct {
	clients, operators net.Listener
	http               net.Listener // nil without --http-addr
}

func (c *serveConfig) listen() (ln listeners, err error) {
	defer func() {
		if err != nil {
			ln.close()
		}
	}()
	if ln.clients, err = frontend.Listen(c.clientAddr); err != nil {
		return ln, failf(ExitFailed, "listen for clients: %v; change --client-addr or stop the process that uses it", err)
	}
	if ln.operators, err = net.Listen("tcp", c.adminAddr); err != nil {
		return ln, failf(ExitFailed, "listen on the admin port: %v; change --admin-addr or stop the process that uses it", err)
	}
	if c.httpAddr == "" {
		return ln, nil
	}
	if ln.http, err = frontend.Listen(c.httpAddr); err != nil {
		return ln, failf(ExitFailed, "listen on the HTTP port: %v; change --http-addr or stop the process that uses it", err)
	}
	return ln, nil
}

func (ln listeners) close() {
	for _, l := range []net.Listener{ln.clients, ln.operators, ln.http} {
		if l != nil {
			_ = l.Close()
		}
	}
}

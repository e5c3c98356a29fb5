package servecmd

import (
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// listen opens a node's ports, except the peer port, which the node opens itself.
func (c *serveConfig) listen() (ln node.Listeners, err error) {
	defer func() {
		if err != nil {
			ln.Close()
		}
	}()
	if ln.Client, err = frontend.Listen(c.clientAddr); err != nil {
		return ln, exit.Errorf(exit.Failed, "listen for clients: %v; %s", err, listenRemedy("client", c.clientAddr, err))
	}
	if ln.Admin, err = net.Listen("tcp", c.adminAddr); err != nil {
		return ln, exit.Errorf(exit.Failed, "listen on the admin port: %v; %s", err, listenRemedy("admin", c.adminAddr, err))
	}
	if c.httpAddr == "" {
		return ln, nil
	}
	if ln.HTTP, err = frontend.Listen(c.httpAddr); err != nil {
		return ln, exit.Errorf(exit.Failed, "listen on the HTTP port: %v; %s", err, listenRemedy("http", c.httpAddr, err))
	}
	return ln, nil
}

// listenRemedy says what to do about an error from listening on addr, which the flag --NAME-addr sets.
func listenRemedy(name, addr string, err error) string {
	flag := "--" + name + "-addr"
	host, port, _ := net.SplitHostPort(addr)
	var lookup *net.DNSError
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Sprintf("change %s or stop the process that uses it", flag)
	case errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.EAFNOSUPPORT):
		return fmt.Sprintf("this machine does not have the address %s: set %s to one that it has; "+
			"if %[1]s is forwarded to it, also set --advertise-%[3]s-addr %[4]s", host, flag, name, addr)
	case errors.Is(err, syscall.EACCES):
		return fmt.Sprintf("this user may not listen on port %s: set %s to a port from 1024 up", port, flag)
	case errors.As(err, &lookup):
		return fmt.Sprintf("the name %s does not resolve: correct it, or set %s to an IP address of this machine", host, flag)
	}
	return "check " + flag
}

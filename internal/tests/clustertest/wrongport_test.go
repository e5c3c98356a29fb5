//go:build integration

package clustertest

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// startWithTLS starts one node with TLS on its client and peer ports, and returns it with a configuration that
// both accept. Package admin tests its own port.
func startWithTLS(t *testing.T) (*Node, *tls.Config) {
	t.Helper()
	dir := t.TempDir()
	if p := StartProcess(t, nil, Binary(t), "certs", dir, "--peers", "node=127.0.0.1"); p.Wait(Patience) != 0 {
		t.Fatal(p.Err)
	}
	f := secure.Files{Cert: filepath.Join(dir, "node.pem"), Key: filepath.Join(dir, "node-key.pem"), CA: filepath.Join(dir, "ca.pem")}
	conf, err := secure.Caller(f)
	if err != nil {
		t.Fatal(err)
	}
	return Start(t, 1, "--client-tls-cert", f.Cert, "--client-tls-key", f.Key,
		"--peer-tls-cert", f.Cert, "--peer-tls-key", f.Key, "--peer-tls-ca", f.CA).Nodes[0], conf
}

func TestWrongPortIsNamed(t *testing.T) {
	t.Parallel()
	secured, conf := startWithTLS(t)
	plain := Start(t, 1).Nodes[0]
	for addr, want := range map[string]string{plain.Peer: "peer port", secured.Peer: "peer port", plain.Admin: "admin port"} {
		for _, conf := range []*tls.Config{nil, conf} {
			_, err := client.Open(t.Context(), []string{addr}, client.WithTLS(conf))
			if !errors.Is(err, client.ErrWrongAddress) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s, client TLS %v: %v", want, conf != nil, err)
			}
		}
	}
}

// behindProxyHeader returns the address of a proxy that begins each connection to target with a PROXY protocol header.
func behindProxyHeader(t *testing.T, target string) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })

	forward := func(front net.Conn) {
		defer front.Close()
		back, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		defer back.Close()

		// The node refuses the header alone. Further bytes could make it reset the connection.
		_, _ = io.WriteString(back, "PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n")
		_, _ = io.Copy(front, back)
		_, _ = io.Copy(io.Discard, front)
	}
	go func() {
		for {
			front, err := ln.Accept()
			if err != nil {
				return
			}
			go forward(front)
		}
	}()
	return ln.Addr().String()
}

func TestProxyHeaderIsNamed(t *testing.T) {
	t.Parallel()
	n, _ := startWithTLS(t)
	addr := behindProxyHeader(t, n.Client)
	for _, flag := range []string{"--tls-ca=system", "--tls-ca="} {
		p := StartProcess(t, nil, Binary(t), "query", "key", "--endpoints", addr, flag)
		if code := p.Wait(Patience); code != 77 || !p.Err.Has("must not send a PROXY protocol header") {
			t.Errorf("%s: exit code %d: %s", flag, code, p.Err)
		}
	}
}

// Warnings are rate-limited, so one for a health check would appear first, or in place of that for bad input.
func TestHealthChecksAreNotLogged(t *testing.T) {
	t.Parallel()
	n, _ := startWithTLS(t)
	dial := func(addr string) *net.TCPConn {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		return c.(*net.TCPConn)
	}
	for addr, warning := range map[string]string{n.Client: "rejected a client connection", n.Peer: "invalid handshake"} {
		for _, linger := range []int{0, -1, 0, -1} { // reset, close
			c := dial(addr)
			_ = c.SetLinger(linger)
			_ = c.Close()
		}
		c := dial(addr)
		_, _ = c.Write([]byte("this is not TLS"))
		Eventually(t, func() error {
			if !strings.Contains(n.Log(), warning) {
				return errors.New("bad input was not logged")
			}
			return nil
		})
		_ = c.Close()
	}
	if log := n.Log(); strings.Contains(log, "connection reset") || strings.Contains(log, "EOF") {
		t.Errorf("a health check was logged:\n%s", log)
	}
}

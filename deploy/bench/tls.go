package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// caFile is relative to a deployment's directory, like the results of certFiles.
const caFile = "certs/ca.pem"

func certFiles(name string) (cert, key string) {
	return "certs/" + name + ".pem", "certs/" + name + "-key.pem"
}

// peers returns the value of holdfast's --peers.
func (d *deployment) peers() string {
	var list []string
	for i := range members {
		list = append(list, nodeName(i)+"="+d.addr(i, 1))
	}
	return strings.Join(list, ",")
}

// issueCertificates has a holdfast binary write certificates for mutual TLS, and returns the clients' configuration.
func (d *deployment) issueCertificates(ctx context.Context, binary string) (*tls.Config, error) {
	in := func(name string) string { return filepath.Join(d.dir, name) }
	out, err := exec.CommandContext(ctx, binary, "certs", in("certs"), "--peers", d.peers(), "--clients", "bench").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("holdfast certs: %w: %s", err, out)
	}
	cert, key := certFiles("bench")
	return secure.Caller(secure.Files{CA: in(caFile), Cert: in(cert), Key: in(key)})
}

// dialServer connects the client's host to addr, with TLS unless config is nil.
func (d *deployment) dialServer(ctx context.Context, addr string, config *tls.Config) (net.Conn, error) {
	conn, err := d.client.dial(ctx, addr)
	if err != nil || config == nil {
		return conn, err
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(addr)
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return secured, nil
}

package connect

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// SecuredNode returns this machine's node if its admin port has TLS. A command without addresses and credentials
// means that node, as it means an unsecured one. The result is nil while a plaintext server answers at a default
// address: a command that is meant for "holdfast dev" must not act on a production cluster.
func SecuredNode(ctx context.Context, env *cli.Env) *cli.Node {
	if env.LocalNode == nil {
		return nil
	}
	node := env.LocalNode()
	if node == nil || node.AdminTLS.Cert == "" || slices.ContainsFunc(DevAddrs(DevBasePort, AdminPort), func(addr string) bool {
		return errors.As(handshake(ctx, addr), new(tls.RecordHeaderError))
	}) {
		return nil
	}
	return node
}

// Unverified is the TLS configuration for probes, which send no credentials and would accept plaintext too.
func Unverified() (*tls.Config, error) { return &tls.Config{InsecureSkipVerify: true}, nil }

// SpeaksTLS reports whether a TLS server listens at addr.
func SpeaksTLS(ctx context.Context, addr string) bool { return handshake(ctx, addr) == nil }

func handshake(ctx context.Context, addr string) error {
	conf, _ := Unverified()
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 2 * time.Second}, Config: conf}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// useNode points o at the node, with the node's own certificate if the port asks for one.
func useNode(o *adminclient.Client, node *cli.Node) error {
	o.Endpoints = []string{node.AdminAddr}
	o.OnlyEndpoints = true
	o.TLS = func() (*tls.Config, error) { return nodeTLS(node.AdminTLS) }
	_, err := o.TLS()
	const own = "set --tls-ca, --tls-cert and --tls-key to credentials of your own"
	switch {
	case errors.Is(err, fs.ErrPermission):
		return exit.Errorf(exit.Refused, "this machine's node requires TLS: %v; run the command as root, or %s", err, own)
	case err != nil:
		return exit.Configf("this machine's node requires TLS: %v; correct its files, or %s", err, own)
	}
	return nil
}

// nodeTLS pins the node's own certificate, which need not be valid for a loopback address, nor be issued by the CA
// of the port's clients.
func nodeTLS(files secure.Files) (*tls.Config, error) {
	if err := redact.CheckPaths(files.Cert); err != nil {
		return nil, err
	}
	text, err := textfile.Read(files.Cert)
	if err != nil {
		return nil, err
	}
	conf := new(tls.Config)
	if files.CA != "" {
		if conf, err = secure.Caller(files); err != nil {
			return nil, err
		}
	}
	conf.InsecureSkipVerify = true // VerifyConnection replaces the usual checks
	conf.VerifyConnection = func(state tls.ConnectionState) error {
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			if bytes.Equal(block.Bytes, state.PeerCertificates[0].Raw) {
				return nil
			}
		}
		return fmt.Errorf("the node does not present the certificate in %s; retry if that was just replaced, or set --tls-ca", files.Cert)
	}
	return conf, nil
}

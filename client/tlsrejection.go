package client

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"

	"github.com/holdfast-lock/holdfast/wire"
)

// ErrTLS accompanies [ErrUnavailable] when the client has never reached a node and TLS fails with every
// endpoint: one side rejects the other's certificate, or only one side uses TLS.
var ErrTLS = errors.New("TLS handshake failed")

// tlsError is an explanation that matches ErrTLS.
type tlsError struct{ error }

func (e tlsError) Unwrap() error      { return e.error }
func (tlsError) Is(target error) bool { return target == ErrTLS } //nolint:errorlint // as errors.Is requires

// isTLSRejection reports whether a handshake failed because the two sides' TLS settings do not match.
func isTLSRejection(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" { // an alert, whose type is unexported
		return !strings.Contains(op.Err.Error(), "internal error")
	}
	if why, ok := errors.AsType[*wire.Refusal](err); ok {
		return why.Code == wire.CodeForbidden // a TLS port's reply to plaintext; a ping needs no permission
	}
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError))
}

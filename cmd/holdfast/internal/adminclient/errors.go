package adminclient

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// The kinds of [Error].
var (
	ErrUnavailable   = errors.New("unavailable")   // no suitable node was reached, and nothing was changed
	ErrRefused       = errors.New("refused")       // the request, the credentials or the cluster are wrong; a retry cannot help
	ErrIndeterminate = errors.New("indeterminate") // the change may have been applied
	ErrNotHeld       = errors.New("not held")      // the grant to end does not exist
)

// ErrForbidden is the kind of refusal that concerns the sender or its credentials, and not the request.
var ErrForbidden = Errorf(ErrRefused, "forbidden")

// ErrNotServed is the kind of ErrUnavailable of a node that lacks a route, or has turned off what the route reports.
var ErrNotServed = Errorf(ErrUnavailable, "not served")

// Refusals that a wrong TLS setting causes.
var (
	ErrNodeRequiresTLS = Errorf(ErrRefused, "the node requires TLS: set --tls-ca")
	ErrNodeWithoutTLS  = Errorf(ErrRefused, "the node does not use TLS: remove --tls-ca or unset HOLDFAST_TLS_CA")
)

// isTLSMismatch reports whether a node refused because TLS is on at one end only. err may list several causes.
func isTLSMismatch(err error) bool {
	return strings.Contains(err.Error(), ErrNodeWithoutTLS.Error()) || strings.Contains(err.Error(), ErrNodeRequiresTLS.Error())
}

// Error is a failed call.
type Error struct {
	Kind error // ErrUnavailable, ErrNotServed, ErrRefused, ErrForbidden, ErrIndeterminate or ErrNotHeld
	Text string
}

// Errorf returns an [*Error] of the given kind.
func Errorf(kind error, format string, args ...any) error {
	return &Error{kind, fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Text }

// Unwrap returns the kind.
func (e *Error) Unwrap() error { return e.Kind }

// nodeError adds the node's address to the error of a request. Anything but a refusal is an outage.
func nodeError(addr string, err error) error {
	kind := ErrUnavailable
	switch {
	case errors.Is(err, ErrForbidden):
		kind = ErrForbidden
	case errors.Is(err, ErrRefused):
		kind = ErrRefused
	case errors.Is(err, ErrNotServed):
		kind = ErrNotServed
	}
	return Errorf(kind, "%s: %v", redact.URL(addr), err)
}

// refusalOf returns a refusal if the response rejects the credentials, the sender or the cluster, and
// otherwise nil.
func refusalOf(code int, body []byte) error {
	switch {
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		return Errorf(ErrForbidden, "%s", errorText(body))
	case code == http.StatusPreconditionFailed:
		return Errorf(ErrRefused, "%s", errorText(body))
	case code == http.StatusBadRequest && strings.Contains(string(body), "HTTP request to an HTTPS server"): // net/http's wording
		return ErrNodeRequiresTLS
	}
	return nil
}

// responseError returns the error for a response other than 200 to a read.
func responseError(code int, body []byte) error {
	if err := refusalOf(code, body); err != nil {
		return err
	}
	if code == http.StatusBadRequest && json.Valid(body) { // an invalid parameter, such as a key that is too long
		return Errorf(ErrRefused, "%s", errorText(body))
	}
	if (code == http.StatusNotFound || code == http.StatusConflict) && json.Valid(body) {
		return Errorf(ErrNotServed, "HTTP %d: %s", code, errorText(body))
	}
	return fmt.Errorf("HTTP %d: %s", code, errorText(body))
}

// errorText extracts the error message from a response body.
func errorText(body []byte) string {
	var failure adminapi.ErrorBody
	if err := json.Unmarshal(body, &failure); err == nil && failure.Error != "" {
		return failure.Error
	}
	return strings.TrimSpace(string(body))
}

// ClarifyTransportError rewords the errors that a wrong address or TLS flag causes, and marks a failed TLS
// handshake as a refusal. net/http has no types for some of them, so they are recognized by their text.
func ClarifyTransportError(err error) error {
	var op *net.OpError
	var untrusted *tls.CertificateVerificationError
	switch {
	case err == nil:
	case errors.As(err, &op) && op.Op == "dial":
		return op.Err // the caller adds the address
	case errors.As(err, &untrusted):
		return Errorf(ErrRefused, "the node's certificate is not trusted (%v): %s", untrusted.Err, trustRemedy(err))
	case op != nil && op.Op == "remote error" && strings.Contains(op.Err.Error(), "expired certificate"):
		return Errorf(ErrRefused, "the node rejected the TLS handshake (%v): renew --tls-cert, or check the clocks", op.Err)
	case op != nil && op.Op == "remote error" && !strings.Contains(op.Err.Error(), "internal error"): // a TLS alert
		return Errorf(ErrRefused, "the node rejected the TLS handshake (%v): check --tls-cert and --tls-key", op.Err)
	case strings.Contains(err.Error(), "HTTP response to HTTPS client"):
		return ErrNodeWithoutTLS
	case strings.Contains(err.Error(), "malformed HTTP"):
		return errors.New("the response is not HTTP: use the node's admin address, not its client or peer address")
	}
	return err
}

// trustRemedy says what to do about a node's certificate that has failed verification.
func trustRemedy(err error) string {
	var invalid x509.CertificateInvalidError
	switch {
	case !errors.As(err, &invalid) || invalid.Reason != x509.Expired:
		return "check --tls-ca and the address"
	case time.Now().Before(invalid.Cert.NotBefore): // x509 calls that expired too
		return "it is not valid yet, so check this machine's clock"
	case invalid.Cert.IsCA:
		return "its CA has expired, so replace the CA and all its certificates"
	}
	return "it has expired, so renew it on the node, which reloads it without a restart"
}

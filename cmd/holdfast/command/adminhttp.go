package command

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// normalizeAdminEndpoint validates an admin address and adds the default port. An http or https URL
// keeps its usual meaning, including its default port and its path, because it may name a reverse proxy.
func normalizeAdminEndpoint(endpoint string) (string, error) {
	scheme, _, hasScheme := strings.Cut(strings.ToLower(endpoint), "://")
	if hasScheme && (scheme == "http" || scheme == "https") {
		u, err := url.Parse(endpoint)
		if err != nil {
			return "", fmt.Errorf("%q is not a valid URL: %w", endpoint, errors.Unwrap(err))
		}
		_, err = tcp.NormalizeEndpoint(u.Host, tcp.DefaultAdminPort)
		return endpoint, err
	}
	addr, path := endpoint, ""
	if i := strings.IndexByte(endpoint, '/'); !hasScheme && i > 0 {
		addr, path = endpoint[:i], strings.TrimSuffix(endpoint[i:], "/")
	}
	addr, err := tcp.NormalizeEndpoint(addr, tcp.DefaultAdminPort)
	if err != nil {
		return "", err
	}
	if _, err := url.Parse(adminURL("http://", addr+path)); err != nil {
		return "", fmt.Errorf("%q is not a valid address: %w", endpoint, errors.Unwrap(err))
	}
	return addr + path, nil
}

// adminURL returns the base URL for an admin address, which may be a URL already.
func adminURL(scheme, addr string) string {
	if !strings.Contains(addr, "://") {
		if strings.HasPrefix(addr, "[") && !strings.Contains(addr, "%25") {
			addr = strings.Replace(addr, "%", "%25", 1) // an IPv6 zone
		}
		addr = scheme + addr
	}
	return strings.TrimSuffix(addr, "/")
}

// withResponseTimeout is context.WithTimeout for one request, except that the timer starts again after a
// DNS lookup and does not run during it. The resolver has its own timeouts, and needs seconds to fall back
// to a second name server.
func withResponseTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(d, func() { cancel(fmt.Errorf("no response within %v", d)) })
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) { timer.Stop() },
		DNSDone:  func(httptrace.DNSDoneInfo) { timer.Reset(d) },
	}), func() { timer.Stop(); cancel(nil) }
}

var (
	errNodeRequiresTLS = failf(ExitRefused, "the node requires TLS: set --tls-ca")
	errNodeWithoutTLS  = failf(ExitRefused, "the node does not use TLS: remove --tls-ca or unset HOLDFAST_TLS_CA")
)

// isRefusal reports whether err is a refusal, which a retry cannot cure, rather than an outage.
func isRefusal(err error) bool {
	code, _ := exitStatus(err)
	return code == ExitRefused
}

// nodeError adds the node's address to the error of a request. Anything but a refusal is an outage.
func nodeError(addr string, err error) error {
	if isRefusal(err) {
		return failf(ExitRefused, "%s: %v", addr, err)
	}
	return failf(ExitUnavailable, "%s: %v", addr, err)
}

// impliedPortHint returns a remark to append to an error if addr is a URL without a port, and otherwise "".
func impliedPortHint(addr string) string {
	u, err := url.Parse(addr)
	if err != nil || u.Host == "" || u.Port() != "" {
		return ""
	}
	implied := 80
	if u.Scheme == "https" {
		implied = 443
	}
	return fmt.Sprintf(" (this URL means port %d; for the default admin port, write %s://%s:%d)", implied, u.Scheme, u.Host, tcp.DefaultAdminPort)
}

// refusalOf returns a refusal if the response rejects the credentials, the sender or the cluster, and
// otherwise nil.
func refusalOf(code int, body []byte) error {
	switch {
	case code == http.StatusUnauthorized, code == http.StatusForbidden, code == http.StatusPreconditionFailed:
		return failf(ExitRefused, "%s", errorText(body))
	case code == http.StatusBadRequest && strings.Contains(string(body), "HTTP request to an HTTPS server"): // net/http's wording
		return errNodeRequiresTLS
	}
	return nil
}

// responseError returns the error for a response other than 200 to a read.
func responseError(code int, body []byte) error {
	if err := refusalOf(code, body); err != nil {
		return err
	}
	if code == http.StatusBadRequest && json.Valid(body) { // an invalid parameter, such as a key that is too long
		return failf(ExitRefused, "%s", errorText(body))
	}
	return fmt.Errorf("HTTP %d: %s", code, errorText(body))
}

// maxResponseBytes limits the size of an admin API response.
const maxResponseBytes = 16 << 20

// getJSON fetches one JSON document from a node's admin port.
func getJSON(ctx context.Context, addr, path string, header http.Header, into any) error {
	code, body, err := roundTrip(ctx, http.MethodGet, addr, path, nil, header)
	if err != nil {
		return err
	}
	if code != http.StatusOK {
		return responseError(code, body)
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("response is not from a holdfast node: %w", err)
	}
	return nil
}

// errorText extracts the error message from a response body.
func errorText(body []byte) string {
	var failure struct{ Error string }
	if err := json.Unmarshal(body, &failure); err == nil && failure.Error != "" {
		return failure.Error
	}
	return strings.TrimSpace(string(body))
}

// sendRequest sends a request to a node's admin port. The caller closes the response body.
func sendRequest(ctx context.Context, method, addr, path string, body io.Reader, header http.Header) (*http.Response, error) {
	creds := credentialsOf(ctx)
	req, err := http.NewRequestWithContext(ctx, method, adminURL(creds.scheme(), addr)+path, body)
	if err != nil {
		return nil, err
	}
	if header != nil {
		req.Header = header
	}
	resp, err := creds.do(req)
	if u := (*url.Error)(nil); errors.As(err, &u) {
		err = u.Err // the caller adds the address
	}
	return resp, clarifyTransportError(err)
}

// clarifyTransportError rewords the errors that a wrong address or TLS flag causes, and marks a failed TLS
// handshake as a refusal. net/http has no types for some of them, so they are recognized by their text.
func clarifyTransportError(err error) error {
	var op *net.OpError
	var untrusted *tls.CertificateVerificationError
	switch {
	case err == nil:
	case errors.As(err, &op) && op.Op == "dial":
		return op.Err // the caller adds the address
	case errors.As(err, &untrusted):
		return failf(ExitRefused, "the node's certificate is not trusted (%v): check --tls-ca and the address", untrusted.Err)
	case op != nil && op.Op == "remote error" && !strings.Contains(op.Err.Error(), "internal error"): // a TLS alert
		return failf(ExitRefused, "the node rejected the TLS handshake (%v): check --tls-cert and --tls-key", op.Err)
	case strings.Contains(err.Error(), "HTTP response to HTTPS client"):
		return errNodeWithoutTLS
	case strings.Contains(err.Error(), "malformed HTTP"):
		return errors.New("the response is not HTTP: use the node's admin address, not its client or peer address")
	}
	return err
}

func roundTrip(ctx context.Context, method, addr, path string, body io.Reader, header http.Header) (int, []byte, error) {
	resp, err := sendRequest(ctx, method, addr, path, body, header)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	return resp.StatusCode, text, err
}

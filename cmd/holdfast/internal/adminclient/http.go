package adminclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// AddressForms is the remedy for redact.AddressError if an admin address is invalid.
const AddressForms = "write each address as host:port, or as an http:// or https:// URL without a query, whose password is percent-encoded"

// NormalizeEndpoint validates an admin address and adds the default port. An http or https URL
// keeps its usual meaning, including its default port and its path, because it may name a reverse proxy.
// The error may quote a password, so pass it through redact.AddressError.
func NormalizeEndpoint(endpoint string) (string, error) {
	if strings.ContainsAny(endpoint, "?#") { // the path of a request could not follow it
		return "", fmt.Errorf("%q is not a valid address: it has a query or a fragment", endpoint)
	}

	scheme, _, hasScheme := strings.Cut(strings.ToLower(endpoint), "://")
	if hasScheme && (scheme == "http" || scheme == "https") {
		u, err := url.Parse(endpoint)
		if err != nil {
			return "", fmt.Errorf("%q is not a valid URL: %w", endpoint, errors.Unwrap(err))
		}
		_, err = tcp.NormalizeEndpoint(u.Host, tcp.DefaultAdminPort)
		return endpoint, err
	}
	addr := endpoint
	path := ""
	if i := strings.IndexByte(endpoint, '/'); !hasScheme && i > 0 {
		addr = endpoint[:i]
		path = strings.TrimSuffix(endpoint[i:], "/")
	}
	addr, err := tcp.NormalizeEndpoint(addr, tcp.DefaultAdminPort)
	if err != nil {
		return "", err
	}
	if _, err := url.Parse(baseURL("http://", addr+path)); err != nil {
		return "", fmt.Errorf("%q is not a valid address: %w", endpoint, errors.Unwrap(err))
	}
	return addr + path, nil
}

// baseURL returns the base URL for an admin address, which may be a URL already.
func baseURL(scheme, addr string) string {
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

// maxResponseBytes limits the size of an admin API response.
const maxResponseBytes = 16 << 20

// getJSON fetches one JSON document from a node's admin port.
func (c *Client) getJSON(ctx context.Context, addr, path string, header http.Header, into any) error {
	code, body, err := c.roundTrip(ctx, http.MethodGet, addr, path, nil, header)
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

// sendRequest sends a request to a node's admin port. The caller closes the response body.
func (c *Client) sendRequest(ctx context.Context, method, addr, path string, body io.Reader, header http.Header) (*http.Response, error) {
	scheme := "http://"
	if c.TLS != nil {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(ctx, method, baseURL(scheme, addr)+path, body)
	if err != nil {
		return nil, err
	}
	if header != nil {
		req.Header = header
	}
	resp, err := c.do(req)
	if u := (*url.Error)(nil); errors.As(err, &u) {
		err = u.Err // the caller adds the address
	}
	return resp, ClarifyTransportError(err)
}

func (c *Client) roundTrip(ctx context.Context, method, addr, path string, body io.Reader, header http.Header) (int, []byte, error) {
	resp, err := c.sendRequest(ctx, method, addr, path, body, header)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	return resp.StatusCode, text, err
}

// do sends a request with the credentials.
func (c *Client) do(req *http.Request) (*http.Response, error) {
	conf, err := c.tlsConfig()
	if err != nil {
		return nil, err
	}
	if c.Secret != nil {
		secret, err := c.Secret()
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+secret)
	}
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: conf, DialContext: c.dialerFor(req)} // commands are too short-lived to reuse connections
	return (&http.Client{Transport: transport}).Do(req)
}

// probe fetches path, such as /livez, from the node at addr. It reports whether the node responded with
// 200, and the text of the response.
func (c *Client) probe(ctx context.Context, addr, path string, timeout time.Duration) (ok bool, text string, err error) {
	ctx, cancel := withResponseTimeout(ctx, timeout)
	defer cancel()
	code, body, err := c.roundTrip(ctx, http.MethodGet, addr, path, nil, nil)
	if err == nil {
		err = refusalOf(code, body)
	}
	if err != nil {
		return false, "", nodeError(addr, err)
	}
	return code == http.StatusOK, strings.TrimSpace(string(body)), nil
}

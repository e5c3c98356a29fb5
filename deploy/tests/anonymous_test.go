//go:build integration && nightly

package tests

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// anonymous is a caller on another machine that has no credentials. It knows the names of the cluster and of its nodes.
type anonymous struct {
	t       *testing.T
	cluster string
	members []string
	secrets map[string]string // the key, value and token of a held lock
}

// transports are the two ways in which it connects: in plaintext, and with TLS but without a certificate.
var transports = []*tls.Config{nil, {InsecureSkipVerify: true}}

// answerTimeout only bounds a failure: a port that refuses a caller answers or closes at once.
const answerTimeout = 30 * time.Second

// send writes a request to a new connection, and returns what the port answers.
func (a anonymous) send(addr string, config *tls.Config, request []byte) (answer *bufio.Reader, done func()) {
	conn, err := net.DialTimeout("tcp", addr, answerTimeout)
	if err != nil {
		a.t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Now().Add(answerTimeout))
	if config != nil {
		conn = tls.Client(conn, config)
	}
	_, _ = conn.Write(request) // after a failure there is no answer
	return bufio.NewReader(conn), func() { conn.Close() }
}

// takesLocks reports whether the client ports of a cluster grant a lock.
func (a anonymous) takesLocks(addrs []string) bool {
	ctx, cancel := context.WithTimeout(a.t.Context(), answerTimeout)
	defer cancel()
	for _, config := range transports {
		options := []client.Option{client.WithDialer(onlyAddresses)}
		if config != nil {
			options = append(options, client.WithTLS(config))
		}
		cl, err := client.Open(ctx, addrs, options...)
		if err != nil {
			continue
		}
		_, err = cl.Acquire(ctx, "anonymous")
		cl.Close()
		if err == nil {
			return true
		}
	}
	return false
}

// onlyAddresses dials without DNS, in which the names that the nodes advertise mean nothing.
func onlyAddresses(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr)
	if net.ParseIP(host) == nil {
		return nil, fmt.Errorf("%s is not an IP address", host)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

// mayJoin reports whether a peer port accepts the hello that precedes a request to join.
func (a anonymous) mayJoin(addr string) bool {
	const (
		magicAndVersion = "HFPC\x01"
		purposeJoin     = 3
		idsLength       = 16 + 8 + 8 // the cluster ID and both incarnations; zeros match any
		welcomeOK       = 0
	)
	for _, member := range a.members {
		body := append([]byte{purposeJoin}, make([]byte, idsLength)...)
		for _, name := range []string{a.cluster, "anonymous", member} {
			body = append(body, byte(len(name)))
			body = append(body, name...)
		}
		hello := binary.BigEndian.AppendUint16([]byte(magicAndVersion), uint16(len(body)))
		hello = append(hello, body...)

		for _, config := range transports {
			answer, done := a.send(addr, config, hello)
			welcome, err := answer.Peek(len(magicAndVersion) + 3) // up to the code, which follows the length
			done()
			if err == nil && strings.HasPrefix(string(welcome), magicAndVersion) && welcome[len(welcome)-1] == welcomeOK {
				return true
			}
		}
	}
	return false
}

// takesRedisLocks reports whether a gateway grants a lock.
func (a anonymous) takesRedisLocks(addr string) bool {
	request := "*6\r\n"
	for word := range strings.FieldsSeq("SET anonymous-redis owner NX EX 60") {
		request += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	for _, config := range transports {
		answer, done := a.send(addr, config, []byte(request))
		line, _ := answer.ReadString('\n')
		done()
		if line == "+OK\r\n" {
			return true
		}
	}
	return false
}

// route is a method and a path, such as "GET /v1/status".
type route string

// adminRoutes returns the routes in the reference. TestRoutesAreDocumented keeps that list complete.
func adminRoutes(t *testing.T) (routes []route) {
	rows := regexp.MustCompile("(?m)^\\| `((?:GET|POST) /\\S*)` \\|")
	for _, m := range rows.FindAllStringSubmatch(read(t, "../docs/reference/http.md"), -1) {
		routes = append(routes, route(m[1]))
	}
	return routes
}

// lockRoutes returns the routes of the HTTP API.
func lockRoutes(t *testing.T) (routes []route) {
	var description struct{ Paths map[string]map[string]any }
	err := json.Unmarshal([]byte(read(t, "../cluster/httpapi/openapi.json")), &description)
	if err != nil {
		t.Fatal(err)
	}
	for path, methods := range description.Paths {
		for method := range methods {
			routes = append(routes, route(strings.ToUpper(method)+" "+path))
		}
	}
	return routes
}

// findings are what the requests to one kind of port have yielded.
type findings struct {
	admitted map[route]bool
	leaked   map[string]bool // keys of anonymous.secrets
}

// walk requests each route at each address, and each read also by way of the given members.
func (a anonymous) walk(addrs []string, routes []route, members ...string) findings {
	f := findings{admitted: map[route]bool{}, leaked: map[string]bool{}}
	for _, addr := range addrs {
		for _, config := range transports {
			a.walkPort(f, addr, config, routes, members)
		}
	}
	return f
}

func (a anonymous) walkPort(f findings, addr string, config *tls.Config, routes []route, members []string) {
	cl := &http.Client{
		Timeout:       answerTimeout,
		Transport:     &http.Transport{TLSClientConfig: config},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	defer cl.CloseIdleConnections()
	base := "http://" + addr
	if config != nil {
		base = "https://" + addr
	}
	code, _, err := request(cl, "GET", base+"/v1/leader")
	if err != nil || code == http.StatusBadRequest { // the port requires the other transport, or a certificate
		return
	}

	for _, r := range routes {
		method, path, _ := strings.Cut(string(r), " ")
		urls := []string{base + path}
		for _, member := range members {
			if method == "GET" && routeGroup(r) != "backups" {
				urls = append(urls, base+"/nodes/"+member+path)
			}
		}
		for _, url := range urls {
			code, body, err := request(cl, method, url)
			if err != nil {
				a.t.Fatal(err)
			}
			refused := code == http.StatusUnauthorized || code == http.StatusForbidden
			elsewhere := code == http.StatusNotFound || code == http.StatusTemporaryRedirect
			if !refused && !elsewhere {
				f.admitted[r] = true
			}
			for name, secret := range a.secrets {
				if strings.Contains(body, secret) {
					f.leaked[name] = true
				}
			}
		}
	}
}

// request changes nothing: the body of a POST is invalid, which a node finds only after it has admitted the caller.
func request(cl *http.Client, method, url string) (code int, body string, err error) {
	req, err := http.NewRequest(method, url, http.NoBody)
	if err != nil {
		return 0, "", err
	}
	if method == "POST" {
		req.Body = io.NopCloser(strings.NewReader("invalid"))
		req.Header.Set("Content-Type", "application/json")
	}
	if strings.HasSuffix(url, "/restore") {
		req.Header.Set("Content-Type", "application/x-tar")
	}
	resp, err := cl.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text), err
}

// routeGroups are the results of routeGroup that a summary shows, in its order.
var routeGroups = []string{"probes", "status", "reads", "backups", "changes", "profiles", "locks"}

// routeGroup classifies the routes of both HTTP ports. A new route counts as a read or a change.
func routeGroup(r route) string {
	method, path, _ := strings.Cut(string(r), " ")
	switch path {
	case "/sign-in", "/session", "/sign-out", "/page.css", "/page.js", "/icon.svg", "/v1/openapi.json":
		return "static"
	case "/livez", "/readyz", "/v1/leader":
		return "probes"
	case "/metrics", "/v1/status", "/v1/members", "/v1/quorum", "/v1/settings":
		return "status"
	case "/v1/snapshot", "/v1/snapshot/saved":
		return "backups"
	case "/v1/acquire", "/v1/renew", "/v1/release", "/v1/holders":
		return "locks"
	}
	switch {
	case strings.HasPrefix(path, "/debug/"):
		return "profiles"
	case method == "GET":
		return "reads"
	}
	return "changes"
}

// summary names each group whose routes have all admitted the caller, the admitting routes of other groups, and the leaks.
func (f findings) summary(routes []route) string {
	var parts []string
	for _, group := range routeGroups {
		var admitted []string
		total := 0
		for _, r := range routes {
			if routeGroup(r) != group {
				continue
			}
			total++
			if f.admitted[r] {
				admitted = append(admitted, string(r))
			}
		}
		if total > 0 && len(admitted) == total {
			admitted = []string{group}
		}
		parts = append(parts, admitted...)
	}
	if len(f.leaked) > 0 {
		parts = append(parts, "sees "+strings.Join(slices.Sorted(maps.Keys(f.leaked)), "+"))
	}
	if len(parts) == 0 {
		return nothing
	}
	return strings.Join(parts, ", ")
}

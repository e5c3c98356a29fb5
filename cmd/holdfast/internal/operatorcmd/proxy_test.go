package operatorcmd

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// throughProxy returns an operator that reaches n through a reverse proxy, which expects a password in every request.
// The proxy drops the connection of a request whose path starts with broken.
func (o operator) throughProxy(n *virtual.Node, broken string) (proxied operator, stop func() error) {
	const addr = virtual.ClientHost + ":8080"
	host := o.c.Net.Host(virtual.ClientHost)
	ln, err := host.Listen(addr)
	if err != nil {
		o.t.Fatal(err)
	}

	proxy := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: n.Admin}) },
		Transport: &http.Transport{DialContext: host.Dial, DisableKeepAlives: true},
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "PASSWORD,@" {
			o.t.Errorf("%s came with the password %q", r.URL, password)
		}
		if strings.HasPrefix(r.URL.Path, broken) {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})}
	go func() { _ = server.Serve(ln) }()
	return operator{o.t, o.c, []string{"http://ops:PASSWORD%2C@@" + addr}}, server.Close
}

func TestProxyPasswordIsSentButNotPrinted(t *testing.T) {
	const masked = `http://ops:xxxxx@client:8080`
	operate(t, func(all operator, c *virtual.Cluster) {
		for _, step := range []struct {
			line, broken string
			code         int
			want         string
		}{
			{"status --expect-voters 3", "none", exit.OK, "^" + masked},
			{"status -o json", "none", exit.OK, `"address": "` + masked},
			{"locks", "none", exit.OK, ""},
			{"history", "none", exit.OK, ""},
			{"top", "none", exit.OK, ""},
			{"member list", "none", exit.OK, ""},
			{"snapshot save -", "none", exit.OK, ""},
			{"leader transfer n2", "none", exit.OK, ""},
			{"status --cluster-name other", "none", exit.Refused, masked},
			{"status", "/", exit.Unavailable, masked},
			{"locks", "/", exit.Unavailable, masked},
			{"snapshot save -", "/v1/snapshot", exit.Unavailable, masked},
			{"leader transfer n3", "/v1/leader", exit.Indeterminate, masked},
		} {
			o, stop := all.throughProxy(c.Nodes[0], step.broken)
			stdout := o.exits(step.code, step.line, step.want)
			if strings.Contains(stdout, "PASSWORD") {
				all.t.Errorf("%s printed the password:\n%s", step.line, stdout)
			}
			_ = stop()
		}
	})
}

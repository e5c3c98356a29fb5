//go:build integration

package browser

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// proxyName is a name of the loopback address that the browser does not take for its own machine.
const proxyName = "proxy"

// startNginx serves each admin port under its path, as docs/security.md shows. Nothing else is served. It returns the
// proxy's origins with and without TLS.
func startNginx(t *testing.T, admins map[string]string, directives ...string) (secured, plain string) {
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		t.Skip("SKIPPED: nginx is not installed (Debian: apt-get install nginx-light)")
	}
	dir := t.TempDir()
	if out, err := exec.Command(clustertest.Binary(t), "certs", dir, "--peers", "proxy=127.0.0.1").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	var locations strings.Builder
	for path, admin := range admins {
		fmt.Fprintf(&locations, "location %s { proxy_pass https://%s/; }\n", path, admin)
	}
	tlsPort, plainPort := testport.Reserve(t, 1), testport.Reserve(t, 1)
	config := fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off;
	server {
		listen %s ssl;
		listen %s;
		ssl_certificate proxy.pem;
		ssl_certificate_key proxy-key.pem;
		proxy_ssl_protocols TLSv1.3;
		%s
		%s
		location / { return 404; }
	}
}`, testport.Addr(tlsPort), testport.Addr(plainPort), strings.Join(directives, "\n"), &locations)
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	proxy := clustertest.StartProcess(t, nil, nginx, "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	for _, port := range append(slices.Collect(maps.Values(admins)), testport.Addr(tlsPort)) {
		clustertest.Eventually(t, func() error {
			conn, err := net.Dial("tcp", port)
			if err != nil {
				return fmt.Errorf("%w: %s", err, proxy.Err)
			}
			return conn.Close()
		})
	}
	return fmt.Sprintf("https://%s:%d", proxyName, tlsPort), fmt.Sprintf("http://%s:%d", proxyName, plainPort)
}

func TestPagesUnderAProxysPath(t *testing.T) {
	leader, follower := startShared(t)
	origin, _ := startNginx(t, map[string]string{"/holdfast/": follower.Admin})
	base := origin + "/holdfast/"
	b := openBrowser(t)
	isAt := func(page string) {
		t.Helper()
		const styled = `getComputedStyle(document.querySelector('header')).display === 'flex' && document.querySelector('h1 img').naturalWidth > 0`
		if at := get(b, chromedp.Evaluate[string](`location.href`)); at != base+page || !get(b, chromedp.Evaluate[bool](styled)) {
			t.Fatalf("the browser is at %s, want %s with its style and icon", at, base+page)
		}
	}

	deepLink := "nodes/" + leader.ID + "/locks?prefix=jobs/"
	b.do(chromedp.Navigate(base + deepLink))
	b.signIn("wrong")
	b.signIn("ops")
	isAt(deepLink)
	b.do(chromedp.SendKeys(chromedp.CSS("#prefix"), kb.End+"n"))
	b.shows("#locks-title", "1")

	b.do(chromedp.Navigate(base + "locks"))
	b.submit("#follower a")
	isAt("nodes/" + leader.ID + "/locks")
	b.submit(".tabs a")
	isAt("nodes/" + leader.ID + "/")
	b.shows(".health", "All 3 voters")
	b.submit(chromedp.CSS(fmt.Sprintf("#members a[href*=%s]", follower.ID)))
	isAt("nodes/" + follower.ID + "/")

	b.do(chromedp.Navigate(base + "no/such/page"))
	b.submit("#error a")
	isAt("")
	before := b.text("#now")
	clustertest.Within(t, patience, func() error {
		if now := b.text("#now"); now == before || strings.Contains(b.text(".banner"), "not responding") {
			return fmt.Errorf("the page still shows the state of %s", now)
		}
		return nil
	})

	b.submit("header form button")
	isAt("sign-in")
}

// startSecured starts a cluster of one node whose admin port has TLS and accepts the secret "ops". It returns that port.
func startSecured(t *testing.T) string {
	_, flags := accessFlags(t)
	node := clustertest.New(t, 1, flags...).Nodes[0]
	node.TryStart()
	return node.Admin
}

func TestProxyOnPlainHTTPGetsNoSecret(t *testing.T) {
	_, plain := startNginx(t, map[string]string{"/holdfast/": startSecured(t)})
	b := openBrowser(t)
	b.do(chromedp.Navigate(plain + "/holdfast/sign-in"))
	if get(b, chromedp.Evaluate[bool](`!!document.querySelector('#secret')`)) {
		t.Fatal("the page asks for the secret")
	}
	b.shows("main", "requires HTTPS")
	b.checkWidths(t, "plain-proxy")
}

func TestTwoNodesUnderOneHostStaySignedIn(t *testing.T) {
	admins := map[string]string{"/a/": startSecured(t), "/b/": startSecured(t)}
	origin, _ := startNginx(t, admins, "proxy_set_header Host $http_host;") // otherwise each node sees its own address
	b := openBrowser(t)
	for path := range admins {
		b.do(chromedp.Navigate(origin + path + "sign-in"))
		b.signIn("ops")
	}
	for path := range admins {
		b.do(chromedp.Navigate(origin + path))
		if header := b.text("header"); !strings.Contains(header, "Sign out ops") {
			t.Errorf("the header of %s shows %q", path, header)
		}
	}
}

func TestFormReturnsAfterAWrongSecret(t *testing.T) {
	origin, _ := startNginx(t, map[string]string{"/holdfast/": startSecured(t)})
	page := origin + "/holdfast/jobs?prefix=a"
	b := openBrowser(t)
	b.do(chromedp.Navigate(origin + "/holdfast/sign-in?next=%2Fjobs%3Fprefix%3Da"))
	b.signIn("wrong")
	b.shows(".lost", "Unknown secret")

	b.do(chromedp.Navigate(get(b, chromedp.Evaluate[string](`location.href`))))
	if text := b.text("main"); !strings.Contains(text, "Use a secret") {
		t.Fatalf("after a reload, the page shows %q", text)
	}
	b.signIn("ops")
	if at := get(b, chromedp.Evaluate[string](`location.href`)); at != page {
		t.Errorf("the sign-in has led to %s, want %s", at, page)
	}
}

package browser

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// startNginx serves an admin port under /holdfast/, as docs/security.md shows, and returns that URL. Nothing else is served.
func startNginx(t *testing.T, admin string) string {
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		t.Skip("SKIPPED: nginx is not installed (Debian: apt-get install nginx-light)")
	}
	dir := t.TempDir()
	if out, err := exec.Command(clustertest.Binary(t), "certs", dir, "--peers", "proxy=127.0.0.1").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	addr := testport.Addr(testport.Reserve(t, 1))
	config := fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off;
	server {
		listen %s ssl;
		ssl_certificate proxy.pem;
		ssl_certificate_key proxy-key.pem;
		proxy_ssl_protocols TLSv1.3;
		location /holdfast/ { proxy_pass https://%s/; }
		location / { return 404; }
	}
}`, addr, admin)
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	proxy := clustertest.StartProcess(t, nil, nginx, "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	for _, port := range []string{addr, admin} {
		clustertest.Eventually(t, func() error {
			conn, err := net.Dial("tcp", port)
			if err != nil {
				return fmt.Errorf("%w: %s", err, proxy.Err)
			}
			return conn.Close()
		})
	}
	return "https://" + addr + "/holdfast/"
}

func TestPagesUnderAProxysPath(t *testing.T) {
	leader, follower := startShared(t)
	base := startNginx(t, follower.Admin)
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

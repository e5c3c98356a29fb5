//go:build integration

package browser

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/wire"
)

// startShared starts a secured cluster in which two tenants hold twelve locks. An identity's secret is its name.
func startShared(t *testing.T) (leader, follower *clustertest.Node) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	rules := "default-quota: {grants: 10, sessions: 50}\nclients:\n"
	for name, rights := range map[string]string{"ops": "admin: true", "billing": "acquire: [invoices/]", "reports": "acquire: [jobs/]"} {
		rules += fmt.Sprintf("  %s: {secrets: ['%s'], %s}\n", name, secure.ProofOf([]byte(name)), rights)
	}
	if err := os.WriteFile(file("access.yaml"), []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	c := clustertest.Start(t, 3, "--access-file", file("access.yaml"),
		"--heartbeat-timeout", "2s", "--election-timeout", "2s", "--leader-lease-timeout", "2s")
	if code := c.CLI("certs", dir, "--peers", "node=127.0.0.1").Wait(patience); code != 0 {
		t.Fatalf("certs: exit code %d", code)
	}
	leader = c.WaitLeader()
	follower = c.Others(leader)[0]
	follower.Kill()
	c.Flags = append(c.Flags, "--admin-tls-cert", file("node.pem"), "--admin-tls-key", file("node-key.pem"), "--admin-tls-ca", file("ca.pem"))
	follower.TryStart()
	session := func(identity, label string) *clustertest.Conn {
		conn := leader.Dial()
		conn.Send(wire.Request{Op: wire.OpHello, Version: 1, Owner: 1, Text: []byte(label)})
		conn.Expect(wire.OpHelloOK, 1)
		conn.Send(wire.Request{Op: wire.OpSecret, Owner: 2, Text: []byte(identity)})
		conn.Expect(wire.OpKnown, 2)
		return conn
	}
	billing, reports := session("billing", "web1/invoicer"), session("reports", "cron2/report")
	reports.Lock("jobs/backup", longest)
	for i := range 10 {
		billing.Lock(fmt.Sprint("invoices/", 4101+i), longest)
	}
	reports.Lock("jobs/nightly", longest)
	for i := range uint32(3) {
		reports.Queue("jobs/nightly", longest, 10, i+1)
	}
	return leader, follower
}

// accessFlags returns the flags for an access file in which the secret "ops" may do everything, and those for TLS.
func accessFlags(t *testing.T) (access, withTLS []string) {
	dir := t.TempDir()
	rules := fmt.Sprintf("clients: {ops: {secrets: ['%s'], acquire: ['*'], admin: true}}", secure.ProofOf([]byte("ops")))
	if err := os.WriteFile(dir+"/access.yaml", []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(clustertest.Binary(t), "certs", dir, "--peers", "n1=127.0.0.1").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	access = []string{"--access-file", dir + "/access.yaml"}
	return access, append([]string{"--admin-tls-cert", dir + "/n1.pem", "--admin-tls-key", dir + "/n1-key.pem"}, access...)
}

func (b *browser) signIn(secret string) {
	b.t.Helper()
	b.do(chromedp.SendKeys(chromedp.CSS("#secret"), secret))
	b.submit("#secret")
}

func (b *browser) awaitSignInForm() {
	b.t.Helper()
	clustertest.Within(b.t, patience, func() error {
		// Evaluation fails while the document is being replaced.
		shown, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](`!!document.querySelector("#secret") && document.readyState === "complete"`))
		if err == nil && !shown {
			err = errors.New("the page shows no form")
		}
		return err
	})
}

// The node shows the locks to a browser on its own machine, and the history only after a sign-in.
func TestSignInFromAPageLeadsBackToIt(t *testing.T) {
	_, flags := accessFlags(t)
	c := clustertest.New(t, 1, flags...)
	c.Nodes[0].TryStart()
	b := openBrowser(t)
	for _, page := range []string{"/history?key=a%2Fb&since=1h", "/nodes/n1/jobs?prefix=a"} {
		url := "https://" + c.Nodes[0].Admin + page
		clustertest.Within(t, patience, func() error { return chromedp.Do(b.ctx, chromedp.Navigate(url)) })
		b.submit("header a.button")
		b.signIn("ops")
		if at := get(b, chromedp.Evaluate[string](`location.href`)); at != url {
			t.Errorf("the sign-in has led to %s, want %s", at, url)
		}
		b.submit("header form button")
	}
}

func TestSignIn(t *testing.T) {
	leader, follower := startShared(t)
	b := openBrowser(t)
	base := "https://" + follower.Admin + "/nodes/" + leader.ID + "/"
	clustertest.Within(t, patience, func() error { return chromedp.Do(b.ctx, chromedp.Navigate(base)) })
	b.signIn("wrong")
	b.shows(".lost", "Unknown secret")
	b.checkWidths(t, "sign-in")
	b.signIn("ops")
	b.shows(".health", "All 3 voters")
	b.shows("#stuck tbody tr", "jobs/nightly")
	b.shows("#quotas", "billing (100%)")
	b.do(chromedp.EmulateViewport(390, 844))
	if !get(b, chromedp.Evaluate[bool](`document.querySelector('#stuck tr:nth-child(3)').getBoundingClientRect().bottom < innerHeight`)) {
		t.Error("a phone's first screen has fewer than three locks")
	}
	for _, page := range []string{"", "locks", "clients"} {
		b.do(chromedp.Navigate(base + page))
		b.checkWidths(t, "shared-"+page)
	}
	b.shows("#tenants tbody tr", "10 of 10")

	b.do(chromedp.Navigate("https://" + follower.Admin))
	b.shows("header", "Sign out ops")
	b.shows("#stuck-title", "with waiters first")
	b.checkWidths(t, "signed-in")
	b.submit("header form button")
	b.signIn("reports")
	for page, want := range map[string]string{"": "jobs/nightly", "locks": "jobs/backup", "clients": "2 of 10", "history?since=1h": "jobs/backup"} {
		b.do(chromedp.Navigate("https://" + follower.Admin + "/" + page))
		b.shows("#scope", `only keys that start with "jobs/"`)
		b.shows("main", want)
		if text := b.text("main"); strings.Contains(text, "billing") || strings.Contains(text, "invoices") {
			t.Errorf("/%s shows another tenant: %s", page, text)
		}
	}
}

func TestSignInEndsWhileAPageIsOpen(t *testing.T) {
	leader, follower := startShared(t)
	b := openBrowser(t)
	origin := "https://" + follower.Admin
	elsewhere := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	withCopyOfCookie := func() func(method, path string) int {
		res, err := chromedp.Call(b.ctx, network.GetCookies, network.GetCookiesParams{})
		if err != nil || len(res.Cookies) != 1 {
			t.Fatalf("cookies: %+v, %v", res, err)
		}
		return func(method, path string) int {
			r, _ := http.NewRequest(method, origin+path, nil)
			r.AddCookie(&http.Cookie{Name: res.Cookies[0].Name, Value: res.Cookies[0].Value})
			response, err := elsewhere.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			return response.StatusCode
		}
	}
	signIn := func() {
		b.shows("main h2", "Sign in")
		b.signIn("ops")
		b.shows("main", "jobs/nightly")
		if text := b.text("main"); strings.Contains(text, "invoices/") {
			t.Errorf("the sign-in has lost the search: %s", text)
		}
	}

	page := origin + "/nodes/" + leader.ID + "/locks?prefix=jobs/"
	clustertest.Within(t, patience, func() error { return chromedp.Do(b.ctx, chromedp.Navigate(page)) })
	signIn()
	withCopyOfCookie()(http.MethodPost, "/sign-out")
	b.awaitSignInForm()
	if text := b.text("body"); strings.Contains(text, "jobs/nightly") {
		t.Errorf("the locks are still shown: %s", text)
	}

	signIn()
	send := withCopyOfCookie()
	before := send(http.MethodGet, "/v1/locks")
	b.do(chromedp.Navigate(origin))
	b.submit("header form button")
	if after := send(http.MethodGet, "/v1/locks"); before != http.StatusOK || after != http.StatusUnauthorized {
		t.Errorf("a copy of the cookie gets %d before the sign-out, and %d after it", before, after)
	}
}

//go:build integration

package libraries

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// TestManualsMigration follows the manual's steps against a node from "holdfast setup". The node reads its files in
// prod, so a push is needed only for the gateway's host, whose /etc/holdfast is the directory etc.
func TestManualsMigration(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	own := dir + "/prod/nodes/n1/"
	flags := []string{"--access-file", own + "access.yaml"}
	for _, port := range []string{"client", "peer"} {
		flags = append(flags, "--"+port+"-tls-cert", own+"cert.pem", "--"+port+"-tls-key", own+"key.pem", "--"+port+"-tls-ca", own+"ca.pem")
	}
	c := clustertest.New(t, 1, flags...)

	local := strings.NewReplacer(
		"prod/cluster.sh push gateway --host 10.0.0.9 --user holdfast", "holdfast install prod/clients/gateway --to etc/clients/gateway",
		"prod/cluster.sh", "true",
		"/etc/holdfast", "etc",
		"systemctl enable --now holdfast-redis-gateway", ". etc/redis-gateway.env && holdfast redis-gateway",
		"0.0.0.0:7424", "$HOLDFAST_LISTEN",
	)
	start := func(script string, env ...string) *clustertest.Process {
		script = strings.Replace(local.Replace(script), "holdfast redis-gateway", "exec holdfast redis-gateway", 1)
		return clustertest.StartProcess(t, env, "sh", "-ec", `PATH="${0%/*}:$PATH"; cd "$1"; `+script, clustertest.Binary(t), dir)
	}
	run := func(script string) string {
		t.Helper()
		p := start(script)
		if p.Wait(clustertest.Patience) != 0 {
			t.Fatalf("%s: %s", script, p.Err)
		}
		return p.Out.String()
	}
	run(fmt.Sprintf("holdfast setup prod --cluster-name %s --peers n1=%s --clients billing --admins ops", c.Name, c.Nodes[0].Peer))

	run(fmt.Sprintf(`sed -i 's#acquire: \["billing/"\]#%s#' prod/access.yaml`, strings.TrimSpace(example(t, "yaml", 0))))
	run(example(t, "sh", 0))
	c.Start()
	secret := strings.TrimSpace(run("cat prod/clients/billing/secret"))

	// connect starts a gateway, and returns a client that has the password of a URL.
	connect := func(script, url string, trust *tls.Config) *redis.Client {
		addr := testport.Addr(testport.Reserve(t, 1))
		g := start(script, "HOLDFAST_LISTEN="+addr, "HOLDFAST_SHUTDOWN_DELAY=0s")
		options, err := redis.ParseURL(url)
		check(t, err)
		options.Addr, options.TLSConfig = addr, trust
		rdb := redis.NewClient(options)
		t.Cleanup(func() { _ = rdb.Close() })
		clustertest.Eventually(t, func() error {
			if err := rdb.Exists(t.Context(), "lock:customer:1").Err(); err != nil {
				return fmt.Errorf("%w: %s", err, g.Err)
			}
			return nil
		})
		return rdb
	}

	// The test's driver sends the command of redis-cli, which a developer's machine may lack.
	sample := regexp.MustCompile(`-u "(.*)" (.*)\n\s*(.*)`).FindStringSubmatch(example(t, "console", 0))
	url := strings.Replace(sample[1], "$SECRET", secret, 1)
	rdb := connect(example(t, "sh", 1), url, nil)
	var command []any
	for word := range strings.FieldsSeq(sample[2]) {
		command = append(command, word)
	}
	if reply, err := rdb.Do(t.Context(), command...).Text(); reply != sample[3] {
		t.Fatalf("%v: got %q, %v", command, reply, err)
	}
	if err := rdb.SetNX(t.Context(), "other:1", "test", time.Minute).Err(); !redis.HasErrorPrefix(err, "NOPERM") {
		t.Errorf("a key that the rules lack got %v", err)
	}

	list, want, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(example(t, "console", 1)), "$ "), "\n")
	got := run(". prod/clients/billing/holdfast.env; " + list)
	words := func(output string) string {
		return strings.Join(strings.Fields(regexp.MustCompile(`[\d.]+`).ReplaceAllString(output, "0")), " ")
	}
	if words(got) != words(want) {
		t.Errorf("%s: got\n%swant\n%s", list, got, want)
	}

	// The gateway for other hosts.
	run("holdfast certs . --peers gateway=127.0.0.1")
	trust, err := secure.Caller(secure.Files{CA: filepath.Join(dir, "ca.pem")})
	check(t, err)
	connect(example(t, "sh", 2), url, trust)
}

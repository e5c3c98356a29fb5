//go:build integration && nightly

package clustertest

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// pagesWithSamples show the output of each of their procedures.
var pagesWithSamples = []string{"setup.md", "connect.md", "settings.md", "security.md", "certificates.md", "production.md"}

// followSetupProcedures runs the examples in one shell. A job holds a lock during all changes of the cluster.
func followSetupProcedures(t *testing.T, h *hosts) {
	var blocks []string
	for i, p := range setupProcedures {
		// The status is tested explicitly, because sh -e ignores a failure before &&.
		const keepOutput = "status=0; {\n%s} >output%d 2>&1 || status=$?; cat output%[2]d; [ $status = 0 ]\n%s\n"
		blocks = append(blocks, fmt.Sprintf(keepOutput, p.example(t), i, p.then))
	}
	h.expect(0, `(?s)\nlocked\n.*replaced n3.*added n4.*\nbilling/job [^\n]* released +succeeded\n`, strings.Join(blocks, nextPart))
	for i, p := range setupProcedures {
		if slices.Contains(pagesWithSamples, p.page) {
			h.expect(0, sampleOf(t, p.page, p.heading), fmt.Sprint("cat output", i))
		}
	}
	h.expect(0, "^$", "find 10.*/home -name key.pem")
	h.expect(0, "Accepted publickey for root", "cat 10.0.0.1/home/sshd.log")
}

// addSecuredShard moves a key to prod2 in the manual's three steps, with the certificate that billing has for prod.
func addSecuredShard(t *testing.T, h *hosts) {
	dir := h.dir + "/prod/clients/billing/"
	config, err := secure.Caller(secure.Files{CA: dir + "ca.pem", Cert: dir + "cert.pem", Key: dir + "key.pem"})
	if err != nil {
		t.Fatal(err)
	}
	open := func(clusters, next map[string][]string) *client.Sharded {
		s, err := client.OpenSharded(t.Context(), client.Shards{Clusters: clusters, Next: next}, client.WithTLS(config))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Close)
		return s
	}
	one := map[string][]string{"prod": {"10.0.0.1"}}
	two := map[string][]string{"prod": {"10.0.0.1"}, "prod2": {"10.0.0.11"}}
	after, key := open(two, nil), "billing/"
	for after.Home(key) != "prod2" {
		key += "k"
	}
	token := func(s *client.Sharded) uint64 {
		l, err := s.Acquire(t.Context(), key, client.WithRetry())
		if err == nil {
			err = l.Release(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		return l.Token()
	}
	before := token(open(one, nil))
	if _, err := open(one, two).Acquire(t.Context(), key); !errors.Is(err, client.ErrMoving) {
		t.Fatalf("acquire of a moving key: %v", err)
	}
	h.expect(0, "LONGEST-LEASE", "for c in prod prod2; do . $c/clients/ops/holdfast.env; holdfast status; holdfast leader transfer; done")
	moved := token(after)
	if moved <= before {
		t.Errorf("token %d follows %d", moved, before)
	}
	const history = `. $1/clients/ops/holdfast.env; holdfast history $2 2>&1 | grep "^$2"`
	for shard, only := range map[string]uint64{"prod": before, "prod2": moved} {
		Eventually(t, func() error { return h.try(0, fmt.Sprintf(`^\S+ +%d .*\n$`, only), history, shard, key) })
	}
	h.expect(0, "", "for i in 1 2 3; do console 10.0.0.1$i 'kill -9 $(cat service.pid)'; done")
}

// checkCredentials runs the manual's checks before and after a renewal and a revocation reach the nodes.
func checkCredentials(t *testing.T, h *hosts) {
	const ops = ". prod/clients/ops/holdfast.env; "
	const revoke = "Revoke credentials by hand"
	const threeNodes = "HOLDFAST_ADMIN_ENDPOINTS=10.0.0.1,10.0.0.2,10.0.0.8 " // as many as the sample has
	for _, step := range transcriptOf(t, "security.md", "Turn on TLS") {
		h.expect(77, step.output, ops+threeNodes+step.command)
		h.expect(77, "(authentication|certificate) required", ops+step.command)
	}
	command := func(heading, part string) string {
		return ops + inlineCommand(t, "reference/security.md", heading, part)
	}
	h.expect(77, "rejected the TLS handshake", "cp -r outdated old; "+command("Replace the CA by hand", "old/cert.pem"))

	h.expect(0, "", `cp prod/clients/billing/* old; holdfast setup prod --revoke billing --reissue n1
cp -r prod/clients/billing new; cp prod/access.yaml prod/certs/n1.pem .`)
	checks := []struct {
		script        string
		before, after int
	}{
		{ops + strings.TrimSpace(shellBlocks(t, "security.md", "Check a change")[0]) + noWait, 69, 0},
		{command("Rotate certificates by hand", "n1.pem"), 77, 0},
		{command(revoke, "old/cert.pem"), 0, 77},
		{command(revoke, "new/cert.pem"), 0, 0},
		{command(revoke, "old/secret"), 0, 77},
	}
	for _, c := range checks {
		h.expect(c.before, "", c.script)
	}
	h.expect(77, "check n1: ", impatient+"prod/cluster.sh refused old")

	// The directories also work without the script.
	h.expect(0, "", `push() { scp -r prod/nodes/$1 $2:; ssh $2 holdfast install $1; }
push n1 10.0.0.1; push n2 10.0.0.2; push n3 10.0.0.8; push n4 10.0.0.4`)
	for _, c := range checks {
		Eventually(t, func() error { return h.try(c.after, "", c.script) })
	}
	h.expect(1, "cannot confirm that n1", impatient+"prod/cluster.sh refused new")
}

// restartInTurn follows the rolling restart on the hosts of n1 to n3. Its check must fail while any of them is left.
func restartInTurn(t *testing.T, h *hosts, nodes ...string) {
	const page, heading = "operations.md", "Rolling restart"
	blocks := shellBlocks(t, page, heading)
	tlsFlags := regexp.MustCompile("--cacert [^`]+").FindString(section(t, page, heading))
	check := fmt.Sprintf("since=%d\n%s", time.Now().Unix(), strings.Replace(blocks[1], "http:", tlsFlags+" https:", 1))
	for i, node := range nodes {
		h.on(nodes[0], 1, fmt.Sprintf("cannot confirm that n%d has restarted", i+1), check)
		h.on(node, 0, "", blocks[0])
	}
	h.on(nodes[0], 0, "", check)
}

// scrapeWithTLS installs the credentials for Prometheus, and reads the metrics with the files that the manual gives it.
func scrapeWithTLS(t *testing.T, h *hosts) {
	const page, heading = "monitoring.md", "Set up Prometheus"
	h.expect(0, "", strings.Replace(shellBlocks(t, page, heading)[0], "--user prometheus", "--user app", 1))

	setting := func(name string) string {
		return regexp.MustCompile(name + `: \[?([^,\s]+)`).FindStringSubmatch(section(t, page, heading))[1]
	}
	h.on("app@10.0.0.9", 0, "holdfast_ready 1", fmt.Sprintf("curl -fsS --cacert %s --cert %s --key %s %s://%s/metrics",
		setting("ca_file"), setting("cert_file"), setting("key_file"), setting("scheme"), setting("targets")))
}

// TestSecuredSetup runs the set-up page as it is written, over OpenSSH, and then the manual's procedures on its nodes.
func TestSecuredSetup(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	const n1, n2 = "10.0.0.1", "10.0.0.2"
	h := startHosts(t, 1, 2, 3, 4, 8, 9, 11, 12, 13)
	h.startSSH()
	followSetupProcedures(t, h)
	allowOtherKeys(t, h)
	t.Run("proxy", func(t *testing.T) { signInThroughProxy(t, h) })
	addSecuredShard(t, h)
	scrapeWithTLS(t, h)
	checkCredentials(t, h)
	voters := func(page, heading string) string { return inlineCommand(t, page, heading, "--expect-voters") }
	as := func(client, command string) string {
		return ". prod/clients/" + client + "/holdfast.env; holdfast " + command
	}
	h.on("app@10.0.0.9", 0, "", ". /etc/holdfast/clients/reports/holdfast.env; holdfast acquire reports/1 --lease 255")

	// A filtered list says so, in the same words whether or not hidden keys exist.
	const only = `holdfast: identity "billing" may see only keys that start with "billing/"`
	for _, list := range []string{"locks", "waiters", "contention", "history"} {
		h.expect(0, only+"\n", as("billing", list+" -o json"))
		for _, prefix := range []string{"reports/", "unused/"} {
			h.expect(0, only+`, so nothing is shown for "`+prefix, as("billing", list+" --prefix "+prefix))
		}
	}
	h.expect(0, `^KEY.*\n$`, as("billing", "locks --prefix billing/"))
	h.expect(0, `identity "billing"`, as("billing", "top"))
	h.expect(0, `^KEY.*\nreports/1 .*\n$`, as("ops", "locks"))
	h.expect(0, `reports/1`, "holdfast locks --admin-endpoints 10.0.0.1 --tls-ca prod/certs/ca.pem --secret-file prod/clients/ops/secret")

	h.on(n1, 0, `^(640 root holdfast\n){2}$`, "cd /etc/holdfast; stat -c '%a %U %G' key.pem access.yaml")
	h.on("10.0.0.9", 0, `^(600 app\n){6}$`, "cd /etc/holdfast/clients; stat -c '%a %U' */key.pem */secret")

	// Bare commands on a node.
	h.on(n1, 0, `^ADMIN.*\n(.* n\d +(leader|follower) .*\n){4}$`, "holdfast status")
	h.on(n1, 69, `cluster prod.*holdfast.env`, "holdfast lock k --wait 1h -- true")
	h.on(n1, 0, "", ". /etc/holdfast/holdfast.env; holdfast lock k -- true")
	h.on("app@"+n1, 77, "run the command as root", "holdfast status")
	h.on("app@"+n1, 0, "", "holdfast healthcheck")
	const noConfig = "HOLDFAST_CONFIG=/dev/null holdfast " // as for a node that is configured by flags
	h.on(n1, 0, "", noConfig+"healthcheck")
	h.on(n1, 77, `^ADMIN.*\n127.0.0.1:7422 .*\nholdfast: .*requires TLS`, noConfig+"status")
	h.on(n1, 69, "requires TLS", noConfig+"lock k --wait 1h -- true")

	const check = "holdfast serve --config /etc/holdfast/holdfast.yaml --check-config"
	h.on(n1, 78, "user holdfast cannot read /etc/holdfast/key.pem", "chgrp root /etc/holdfast/key.pem; "+check)
	h.on(n1, 0, "is valid\n$", "holdfast install n1 2>&1; "+check)
	h.on(n1, 78, `chmod g\+x /etc/holdfast"`, "chmod 700 /etc/holdfast; "+check)
	h.on(n1, 0, "", "chmod 755 /etc/holdfast")

	// A host that has missed the end of a CA's replacement differs from the others.
	const digests = `for i in 1 2; do curl -fsS --cacert prod/certs/ca.pem --cert prod/certs/ops.pem --key prod/certs/ops-key.pem \
https://10.0.0.$i:7422/v1/settings; done | grep -o '"[a-z]*-tls-ca": *"digest [0-9a-f]*' | sort -u | wc -l`
	h.expect(0, "^3\n$", digests)
	h.expect(0, "", "cat outdated/ca.pem >>10.0.0.1/etc/holdfast/ca.pem")
	Eventually(t, func() error { return h.try(0, "^6\n$", digests) })

	h.on(n1, 0, "", voters("nodes.md", "Add nodes"))
	h.on(n1, 69, "4 instead of 3", voters("nodes.md", "Remove a node")+noWait)
	h.on(n1, 0, "removed member n4", "holdfast member remove n4")
	h.on(n1, 0, "", voters("nodes.md", "Remove a node"))
	h.on(n2, 0, "", shellBlocks(t, "operations.md", "Inspect a cluster")[0])
	h.on(n2, 0, "restored", "mkdir backups\n"+shellBlocks(t, "backups.md", "Backup and restore")[0])
	h.expect(0, "reloads", "holdfast setup prod --reissue all; scp -r prod/nodes/n2 10.0.0.2:; ssh 10.0.0.2 holdfast install n2")
	restartInTurn(t, h, n1, n2, "10.0.0.8")
	const held = "holdfast locks --prefix reports/1"
	h.on(n2, 0, "reports/1", held)
	h.on(n2, 0, "reports/1", "holdfast break --now reports/1")
	h.on(n2, 0, `^KEY.*\n$`, held)
}

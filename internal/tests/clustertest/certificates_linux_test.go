//go:build integration && nightly

package clustertest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// The hosts of the client reports, in the order of client-hosts. The client billing has only web2.
const web1, web2 = "10.0.0.8", "10.0.0.9"

// TestCertificatesPage follows the page over OpenSSH while a host is down, and with rounds skipped or repeated.
func TestCertificatesPage(t *testing.T) {
	t.Parallel()
	for name, follow := range map[string]func(*hosts){
		"revocation": revokeWhileAHostIsDown,
		"expiry":     func(h *hosts) { replaceCAWithSlips(h, afterExpiry) },
		"leak":       func(h *hosts) { replaceCAWithSlips(h, afterLeak) },
	} {
		t.Run(name, func(t *testing.T) {
			if !inNetworkNamespace(t) {
				return
			}
			h := startHosts(t, 1, 2, 3, 8, 9)
			h.startSSH()
			h.expect(0, "", shellBlocks(t, "setup.md", "Write the files")[0]+"holdfast setup prod --clients reports")
			h.expect(0, "", shellBlocks(t, "setup.md", "Start the nodes")[0])
			h.expect(0, "", `mkdir reports; prod/cluster.sh push billing --host $2
for host; do prod/cluster.sh push reports --host $host; done`, web1, web2)
			follow(h)
		})
	}
}

// startJobOn is startJob for the key reports/job, with the credentials that are installed on a host.
func (h *hosts) startJobOn(host string) {
	h.t.Helper()
	const onHost = `holdfast() {
	nsenter -t $(cat %s/pid) -n -m sh -c 'cd "$HOSTS"; . /etc/holdfast/clients/reports/holdfast.env; exec holdfast "$@"' sh "$@"
}
`
	h.startJobWith(fmt.Sprintf(onHost, host), "reports/job", "30s")
}

// expectRenewal waits until the job of startJobOn renews its lease, which shows that the nodes accept its host's credentials.
func (h *hosts) expectRenewal() {
	h.t.Helper()
	h.expect(0, "", asOps+`remaining() { holdfast query reports/job -o json | jq .remaining_ms; }
now=$(remaining)
until before=$now; now=$(remaining); [ "$now" -gt "$before" ] || [ -e reports/job.code ]; do sleep 0.5; done
[ ! -e reports/job.code ] || { echo "the job has ended with $(cat reports/job.code)"; exit 1; }`)
}

// blockSSH refuses or admits ssh on a host, whose jobs and node keep running.
func (h *hosts) blockSSH(host string, blocked bool) {
	h.t.Helper()
	if !blocked {
		h.on(host, 0, "", "nft delete table ip down")
		return
	}
	h.expect(0, "", "ssh $1 true; ssh -O exit $1", host)
	h.on(host, 0, "", `nft 'table ip down { chain input { type filter hook input priority 0; tcp dport 2222 reject with tcp reset; }; }'`)
}

// adviceFor returns the commands in the row of the revocation's table that contains a text.
func adviceFor(t *testing.T, text string) (now, later string) {
	t.Helper()
	const command = "[^|]*?`(prod/cluster.sh [^`]*)`[^|]*\\|"
	row := regexp.MustCompile(text + `[^|]*\|` + command + command).FindStringSubmatch(section(t, "certificates.md", revokeClient))
	if row == nil {
		t.Fatalf("%q has no advice for %s", revokeClient, text)
	}
	return row[1], row[2]
}

func revokeWhileAHostIsDown(h *hosts) {
	const ping = ". /etc/holdfast/clients/reports/holdfast.env; holdfast ping"
	const allRefuse = "(?s)n1 refuses.*n2 refuses.*n3 refuses"
	revoke := shellBlocks(h.t, "certificates.md", revokeClient)[0]
	h.expect(0, sampleOf(h.t, "certificates.md", "Expiry"), anyMonthAsJanuary(shellBlocks(h.t, "certificates.md", "Expiry")[0]))
	h.startJobOn(web2)

	now, later := adviceFor(h.t, "`missed` a client's host")
	h.expect(0, "", "ssh -O exit $1; ip link set host8 down", web1)
	for range 2 {
		h.expect(255, "", revoke)
		h.expect(0, allRefuse, now)
		h.expectRenewal()
	}
	h.expect(255, "push missed reports on "+web1+": ", later)
	h.expect(0, "", "ip link set host8 up; ip neighbour flush all")
	h.on(web1, 77, "", ping)
	h.expect(0, "", later)
	h.on(web1, 0, "", ping)

	now, later = adviceFor(h.t, "failed at a node")
	h.blockSSH("10.0.0.3", true)
	h.expect(255, "push n3 to 10.0.0.3: ssh failed", revoke)
	h.expect(0, "", now)
	h.expect(77, "", asOps+"holdfast status --admin-endpoints 10.0.0.1 --tls-cert old/cert.pem --tls-key old/key.pem")
	h.blockSSH("10.0.0.3", false)
	h.expect(0, allRefuse, later)
	h.expectRenewal()
	h.expectRivals("reports/job")
}

// anyMonthAsJanuary makes the dates that a script prints comparable with a sample.
func anyMonthAsJanuary(script string) string {
	return "{\n" + script + "} | sed 's/^notAfter=[A-Z][a-z]* /notAfter=Jan /'"
}

// replaceCAWithSlips runs the job on the host that ssh fails to reach, so any round that goes on without that host stops the job.
func replaceCAWithSlips(h *hosts, reason int) {
	const page, missed = "certificates.md", "push missed reports on " + web1 + ": "
	round1 := shellBlocks(h.t, page, trustBothCAs)[0]
	round2 := shellBlocks(h.t, page, replaceCertificates)[reason]
	round3 := shellBlocks(h.t, page, removeOldCA)[0]
	// interrupt runs a round whose host becomes unreachable just after "holdfast setup".
	interrupt := func(round string) (rest string) {
		end := regexp.MustCompile(`holdfast setup [^&]*&&`).FindStringIndex(round)[1]
		h.expect(0, "", strings.TrimSuffix(round[:end], "&&"))
		h.blockSSH(web1, true)
		h.expect(255, missed, round[end:])
		return round[end:]
	}
	h.expect(0, "", "cp -r prod/clients/ops earlier")
	h.startJobOn(web1)

	h.expect(1, "old-ca.pem", round3)
	interrupt(round1)
	h.expect(255, missed, round2)
	h.expect(255, missed, round3)
	h.expect(0, "", "cmp earlier/cert.pem prod/clients/ops/cert.pem")
	h.blockSSH(web1, false)
	h.expect(0, sampleOf(h.t, page, trustBothCAs), round1)

	// Without old-ca.pem, a round 2 that followed would drop the old CA before a missed host has its new certificate.
	h.expect(2, "verification failed", round3)
	h.expect(0, "", "test -e prod/certs/old-ca.pem")

	rest := interrupt(round2)
	h.expect(0, "", "if {\n"+impatient+round3+"}; then exit 1; fi; test -e prod/certs/old-ca.pem")
	h.blockSSH(web1, false)
	h.expect(0, sampleOf(h.t, page, replaceCertificates), rest)
	h.expectRenewal()
	h.expect(0, "", round2)

	h.expect(0, sampleOf(h.t, page, removeOldCA), round3)
	h.expect(1, "old-ca.pem", round3)
	h.expectRenewal()
	withEarlierSecret := map[int]int{afterExpiry: 0, afterLeak: 77}[reason]
	h.expect(withEarlierSecret, "", "holdfast locks --admin-endpoints 10.0.0.1 --tls-ca prod/certs/ca.pem --secret-file earlier/secret")
	h.expectRivals("reports/job")
}

//go:build integration

package clustertest

import "testing"

// impatient precedes a call of cluster.sh that should not pause between its attempts.
const impatient = `mkdir -p impatient; ln -sf /bin/true impatient/sleep; PATH=$PWD/impatient:$PATH `

// TestScriptAfterMishaps runs the parts of cluster.sh that depend on the answers of real nodes.
func TestScriptAfterMishaps(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	h := startRecoveryHosts(t)
	h.on("10.0.0.2", 0, "", crash)
	h.on("10.0.0.3", 0, "", crash)
	h.expect(0, "(?s)n2 is ready\n.*n3 is ready\n.*restarting n1\n.*n1 is ready\n", "prod/cluster.sh restart")

	const check = "TMPDIR=$PWD/trials prod/cluster.sh check "
	h.expect(0, "", "mkdir trials; holdfast setup prod --reissue ca; prod/cluster.sh push n1")
	h.expect(0, "n1 trusts the current CA\n$", check+"n1")
	h.expect(77, "check n2: it does not accept the current CA", impatient+check+"n2")

	// A host may trust further CAs, and the CA's key may be kept elsewhere.
	h.expect(0, "", "holdfast certs other --clients c; cat other/ca.pem prod/certs/ca.pem >>10.0.0.2/etc/holdfast/ca.pem")
	h.expect(0, "n2 trusts the current CA\n$", check+"n2")
	h.expect(0, "cannot check that n3 trusts", "mv prod/certs/ca-key.pem .; "+check+"n3")
	h.expect(0, "", "rmdir trials") // no key is left

	h.expect(0, "", asOps+"holdfast release long $(jq -r .token grant)") // the lock has survived
}

//go:build integration && nightly

package clustertest

import "testing"

// impatient precedes a call of cluster.sh that should not pause between its attempts.
const impatient = `mkdir -p impatient; ln -sf /bin/true impatient/sleep; PATH=$PWD/impatient:$PATH `

// TestBootWithoutVolumes hides the data of all nodes. They must wait, whichever copy of the directory is pushed, until the operator
// forms a new cluster as the manual says.
func TestBootWithoutVolumes(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	h := startHosts(t, 1, 2, 3)
	h.expect(0, "", shellBlocks(t, "setup.md", "Write the files")[0]+"cp -r prod older")
	h.expect(0, "has formed", "for node in n3 n1 n2; do prod/cluster.sh start $node; done")

	loseVolumes := func() {
		for _, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
			h.on(host, 0, "", crash+newDisk)
		}
	}
	allWait := func() {
		h.eventually(69, `(?s)n1 is not ready: [^\n]*--join-only.*n2 is not ready: [^\n]*--join-only.*n3 is not ready: [^\n]*--join-only`,
			"holdfast status")
	}
	loseVolumes()
	h.expect(0, "no node is ready", impatient+"older/cluster.sh start")
	allWait()

	const page, heading = "reference/setup.md", "Prevent a second cluster"
	loseVolumes()
	h.expect(0, "", "echo 'settings: {join-only: false}' >>prod/cluster.yaml; "+inlineCommand(t, page, heading, "start"))
	h.expect(0, "", asOps+"holdfast status --wait 1m; sed -i /join-only/d prod/cluster.yaml; "+inlineCommand(t, page, heading, "push"))

	loseVolumes()
	h.expect(0, "", "prod/cluster.sh start")
	allWait()
}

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

//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// section returns the text between a heading of the manual and the next one.
func section(t *testing.T, page, heading string) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + page)
	_, rest, found := strings.Cut(string(text), "# "+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q (error: %v)", page, heading, err)
	}
	body, _, _ := strings.Cut(rest, "\n##")
	return body
}

// inlineCommand returns the first command in a section's prose that contains part.
func inlineCommand(t *testing.T, page, heading, part string) string {
	t.Helper()
	for _, command := range regexp.MustCompile("`holdfast [^`]+`").FindAllString(section(t, page, heading), -1) {
		if strings.Contains(command, part) {
			return strings.Trim(command, "`")
		}
	}
	t.Fatalf("%q in %s has no command with %q", heading, page, part)
	return ""
}

// shellBlocks returns the shell examples in a section of the manual.
func shellBlocks(t *testing.T, page, heading string) (blocks []string) {
	t.Helper()
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section(t, page, heading), -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// A procedure is a section of the manual with an example for users of "holdfast setup".
type procedure struct {
	page, heading string
	then          string // the script that the test runs after the example
}

func (p procedure) example(t *testing.T) string {
	t.Helper()
	blocks := shellBlocks(t, p.page, p.heading)
	if p.heading == replaceCertificates {
		blocks = blocks[afterLeak:]
	}
	if len(blocks) != 1 {
		t.Fatalf("%q in %s has %d examples, want 1", p.heading, p.page, len(blocks))
	}
	// A YAML example shows how the settings at the end of cluster.yaml look after the reader's edit.
	edited := regexp.MustCompile("(?s)```yaml\n(settings:.*?)```").FindStringSubmatch(section(t, p.page, p.heading))
	if edited != nil {
		return "sed -i '/^settings:/,$d' prod/cluster.yaml; cat >>prod/cluster.yaml <<EOF\n" + edited[1] + "EOF\n" + blocks[0]
	}
	return blocks[0]
}

// Headings of the page on certificates.
const (
	revokeClient        = "Revoke a client's credentials"
	trustBothCAs        = "Round 1: Trust both CAs"
	replaceCertificates = "Round 2: Replace the certificates"
	removeOldCA         = "Round 3: Remove the old CA"
)

// The blocks of replaceCertificates.
const (
	afterExpiry = iota
	afterLeak
)

// Headings of other pages.
const (
	stopCluster  = "Stop the whole cluster"
	cloneCluster = "Clone a cluster"
)

// setupProcedures are in an order in which each builds on the ones before it.
var setupProcedures = []procedure{
	{"setup.md", "Write the files", "cp -r prod/clients/ops outdated"},
	{"setup.md", "Start the nodes", `
grep join-only 10.0.0.3/etc/holdfast/holdfast.yaml
console 10.0.0.1 'sed -i "s/^# http-addr/http-addr/" /etc/holdfast/holdfast.yaml
	echo "max-sessions: 999" >>/etc/holdfast/holdfast.yaml'`},
	{"connect.md", "Install the credentials", ""},
	{"setup.md", "Connect a client", `
ssh app@10.0.0.9 '. /etc/holdfast/clients/billing/holdfast.env
	holdfast lock billing/job --lease 30s -- sh -c "until [ -e finish ]; do sleep 0.1; done"' & job=$!
until holdfast locks | grep billing/job; do sleep 0.1; done`},
	{"settings.md", "Add a client", `
cp -r prod/clients/reports leaked; cp -r prod colleague; grep -x 'reports 10.0.0.9' prod/client-hosts
ssh app@10.0.0.9 '. /etc/holdfast/clients/reports/holdfast.env
	holdfast lock reports/job --lease 30s -- sh -c "until [ -e finish ]; do sleep 0.1; done"' & revoked_job=$!
until holdfast locks | grep reports/job; do sleep 0.1; done`},
	{"certificates.md", "Revoke a client's credentials", `
rm -r old; holdfast setup colleague --clients late; mkdir laptop; mv colleague laptop/prod
laptop/prod/cluster.sh push 2>&1 | grep 'nothing was installed'
for old in "--tls-cert leaked/cert.pem --tls-key leaked/key.pem" "--secret-file leaked/secret"; do
	until [ $(holdfast status $old | grep -c refused) = 3 ]; do sleep 0.2; done
done`},
	{"settings.md", "Change what a client may do", ""},
	{"security.md", "Access rules", ""},
	{"production.md", "Lower the maximum lease", `
holdfast lock too-long --lease 3h1s -- true 2>&1 | grep -e --max-lease
console 10.0.0.3 'echo --leader-handover=true >serve-flags' # from the next restart; the jobs need this default when n3 moves`},
	{"settings.md", "Change the nodes' settings", "grep join-only 10.0.0.3/etc/holdfast/holdfast.yaml"},
	{"operations.md", "Reboot the hosts", ""},
	{"certificates.md", "Rotate certificates", `
holdfast leader transfer n3
prod/cluster.sh push billing --host 10.0.0.3 --user app # this host runs jobs too
console 10.0.0.3 'ip addr flush dev eth0; ip addr add 10.0.0.7/24 dev eth0'; mv 10.0.0.3 10.0.0.7
holdfast lock moved --wait 1m -- true # the leader has lost its address, and hands over before anyone repairs that`},
	{"nodes.md", "Move a node", `
holdfast member list | grep 'n3 .* yes .* 10.0.0.7:7421'
sed -i s/10.0.0.3/10.0.0.7/ prod/client-hosts
console 10.0.0.7 'ip link del eth0; kill -9 $(cat service.pid)'`},
	{"nodes.md", "Replace a lost node", `
. prod/clients/ops/holdfast.env; holdfast status | grep 10.0.0.8:7423
grep 64MiB 10.0.0.8/etc/holdfast/holdfast.yaml; grep 999 10.0.0.1/etc/holdfast/holdfast.yaml
sed -i /10.0.0.7/d prod/client-hosts`},
	{"nodes.md", "Update the clients", `
for host in 10.0.0.8 10.0.0.9; do
	ssh app@$host '. /etc/holdfast/clients/billing/holdfast.env && holdfast lock billing/check -- true'
	grep ENDPOINTS.*10.0.0.8 $host/etc/holdfast/clients/billing/holdfast.env
done`},
	{"certificates.md", trustBothCAs, ""},
	{"certificates.md", replaceCertificates, ""},
	{"certificates.md", removeOldCA, `
rm -r old
until [ $(holdfast status --tls-cert outdated/cert.pem --tls-key outdated/key.pem | grep -c refused) = 3 ]; do sleep 0.2; done
[ $(holdfast status --secret-file outdated/secret | grep -c refused) = 3 ]
holdfast status --wait 1m --expect-voters 3`},
	{"nodes.md", "Add nodes", `
grep ENDPOINTS.*10.0.0.4 10.0.0.9/etc/holdfast/clients/billing/holdfast.env
touch 10.0.0.9/home/finish; wait $job; wait $revoked_job; holdfast history billing/job`},
	{"reference/setup.md", "Add a shard", `
prod2/cluster.sh check # in the environment of prod
. prod2/clients/ops/holdfast.env; holdfast status --wait 1m --expect-voters 3
. prod/clients/ops/holdfast.env; holdfast ping --cluster-name prod2 --endpoints 10.0.0.11,10.0.0.12,10.0.0.13`},
	{"reference/setup.md", "Revoke a client of shards", `
rm -r old
ssh app@10.0.0.9 '. /etc/holdfast/clients/reports/holdfast.env
	holdfast lock reports/check -- true && holdfast lock reports/check --cluster-name prod2 --endpoints 10.0.0.11 -- true'`},
}

// TestSetupPageStopsAtAFailure lets each step of each example fail for good, in a shell without -e like the reader's.
func TestSetupPageStopsAtAFailure(t *testing.T) {
	t.Parallel()
	const tools = `echo 0 >count; export failing=%d
for tool in holdfast openssl ssh rm cp mkdir; do eval "$tool() { ./step $tool \"\$@\"; }"; done
`
	const step = `#!/bin/sh
read count <count; count=$((count + 1)); echo $count >count
echo $0 $*; [ $failing = 0 ] || [ $count -lt $failing ]
`
	dir := t.TempDir()
	for _, cluster := range []string{"/prod", "/staging"} {
		runTool(t, "install", "-D", "/dev/null", dir+cluster+"/clients/ops/holdfast.env")
	}
	runTool(t, "sh", "-c", `cd "$0" && printf %s "$1" >step && chmod +x step && mkdir prod2 && touch locks.tar &&
ln step prod/cluster.sh && ln step prod2/cluster.sh && ln step staging/cluster.sh`, dir, step)
	var blocks []string
	for _, p := range setupProcedures {
		blocks = append(blocks, p.example(t))
	}
	blocks = slices.Concat(blocks, shellBlocks(t, "certificates.md", replaceCertificates)[:afterLeak],
		shellBlocks(t, "operations.md", stopCluster), shellBlocks(t, "backups.md", cloneCluster),
		shellBlocks(t, "manual-recovery.md", withoutScript), shellBlocks(t, "manual-recovery.md", noSurvivor),
		shellBlocks(t, "recovery.md", finishRecovery), shellBlocks(t, "pause.md", endPause))
	for _, block := range blocks {
		run := func(failing int) (steps []string, err error) {
			shell := exec.Command("/bin/sh", "-c", fmt.Sprintf(tools, failing)+block)
			shell.Dir = dir
			out, err := shell.Output()
			return slices.Collect(strings.Lines(string(out))), err
		}
		all, err := run(0)
		if err != nil {
			t.Fatalf("%v:\n%s", err, block)
		}
		for i, step := range all {
			steps, err := run(i + 1)
			if rest := steps[i:]; err == nil || len(rest) > 1 {
				t.Errorf("after %q fails, the example runs %q and ends with error %v", step, rest[1:], err)
			}
		}
	}
}

// noWait overrides the --wait of a check that is expected to fail.
const noWait = " --wait 0s"

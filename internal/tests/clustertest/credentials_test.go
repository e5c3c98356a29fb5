//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// setupNode is a cluster of one node from "holdfast setup", with the clients billing and ops.
type setupNode struct {
	t   *testing.T
	env []string
}

// setupNodeShell precedes each script. $DIR/prod is the cluster's directory.
const setupNodeShell = `cd "$DIR"
holdfast() { "$BINARY" "$@"; }
install_node() { holdfast install prod/nodes/n1 --to etc --user "$(id -un)"; }
https() { curl -sS --noproxy '*' --cacert prod/certs/ca.pem -w ' status %{http_code}\n' "$@"; }
export HOLDFAST_ENDPOINTS=$CLIENT HOLDFAST_ADMIN_ENDPOINTS=$ADMIN HOLDFAST_TLS_CA=prod/certs/ca.pem
`

func startSetupNode(t *testing.T, flags ...string) *setupNode {
	dir, base := t.TempDir(), testport.Reserve(t, 6)
	n := &setupNode{t: t, env: []string{"DIR=" + dir, "BINARY=" + Binary(t), "PATH=" + os.Getenv("PATH")}}
	for i, name := range []string{"CLIENT", "PEER", "ADMIN", "HTTP", "GATEWAY", "SIDECAR"} {
		n.env = append(n.env, name+"="+testport.Addr(base+i))
	}
	n.expect(0, "", "holdfast setup prod --cluster-name prod --peers n1=$PEER --clients billing --admins ops; install_node")
	StartProcess(t, nil, Binary(t), append([]string{"serve", "--config", filepath.Join(dir, "etc/holdfast.yaml"),
		"--data-dir", filepath.Join(dir, "data"), "--store-timeout", "1m", "--http-addr", testport.Addr(base + 3)}, flags...)...)
	n.expect(0, "", ". prod/clients/ops/holdfast.env; holdfast status --wait 1m")
	return n
}

func (n *setupNode) start(script string) *Process {
	return StartProcess(n.t, n.env, "sh", "-ec", setupNodeShell+script)
}

// try runs a script, and checks its exit code and that its output matches a regular expression.
func (n *setupNode) try(code int, output, script string) error {
	p := n.start(script)
	gotCode := p.Wait(3 * Patience)
	got := p.Out.String() + p.Err.String()
	if gotCode != code || !regexp.MustCompile(output).MatchString(got) {
		return fmt.Errorf("%s: exit code %d, want %d and %q:\n%s", script, gotCode, code, output, got)
	}
	return nil
}

func (n *setupNode) expect(code int, output, script string) {
	n.t.Helper()
	if err := n.try(code, output, script); err != nil {
		n.t.Error(err)
	}
}

func TestCertificateOrSecret(t *testing.T) {
	t.Parallel()
	const (
		lock    = "holdfast lock billing/k %s -- true"
		holders = "https https://$HTTP/v1/holders?key=billing/k "
		secret  = "--secret-file prod/clients/billing/secret"
	)
	startSetupNode(t).expect(77, "certificate", fmt.Sprintf(lock, secret))

	n := startSetupNode(t, "--client-cert-or-secret")
	n.expect(0, "", fmt.Sprintf(lock, secret))
	n.expect(0, "", fmt.Sprintf(lock, "--tls-cert prod/certs/billing.pem --tls-key prod/certs/billing-key.pem"))
	n.expect(0, "status 200", holders+`--oauth2-bearer "$(cat prod/clients/billing/secret)"`)
	n.expect(0, "status 200", holders+"--cert prod/certs/billing.pem --key prod/certs/billing-key.pem")

	n.expect(77, "present a certificate or secret", fmt.Sprintf(lock, ""))
	n.expect(77, "present a certificate or secret", "holdfast query billing/k")
	n.expect(0, "status 401", holders)
	n.expect(0, "status 401", holders+"--oauth2-bearer wrong")
	n.expect(0, "", "holdfast certs other --clients billing; holdfast secret >other/secret")
	n.expect(77, "unknown secret", fmt.Sprintf(lock, "--secret-file other/secret"))
	n.expect(77, "certificate", fmt.Sprintf(lock, "--tls-cert other/billing.pem --tls-key other/billing-key.pem"))

	const check = "grep -v %s etc/holdfast.yaml >etc/less.yaml; holdfast serve --config etc/less.yaml --check-config --client-cert-or-secret"
	n.expect(78, "needs --access-file", fmt.Sprintf(check, "access-file"))
	n.expect(78, "needs --client-tls-ca", fmt.Sprintf(check, "client-tls-ca"))
}

// After --revoke, nothing from an administrator's directory works anywhere, even if it was renewed since.
func TestLeakedDirectoryIsRevoked(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("redis-cli"); err != nil {
		t.Skip("NOT TESTED:", err)
	}
	n := startSetupNode(t, "--client-cert-or-secret")
	const asBilling = `. prod/clients/billing/holdfast.env; exec "$BINARY" `
	n.start(asBilling + "redis-gateway --listen $GATEWAY")
	n.start(asBilling + `redis-gateway --listen $SIDECAR --share-identity --listen-tls-revoked etc/access.yaml \
		--listen-tls-cert etc/cert.pem --listen-tls-key etc/key.pem --listen-tls-ca etc/ca.pem`)
	job := n.start(asBilling + `lock billing/job -- sh -c 'until [ -e finish ]; do sleep 0.1; done'`)
	Eventually(t, func() error { return n.try(0, "billing/job", asBilling+"locks") })

	keepCopy := func(dir string) {
		n.expect(0, "status 303", "cp -r prod/clients/ops "+dir+"; d="+dir+
			"; https -c $d/cookies --data-urlencode secret@$d/secret https://$ADMIN/session")
	}
	const (
		certFlags, secretFlag = " --tls-cert $d/cert.pem --tls-key $d/key.pem", " --secret-file $d/secret"
		query, backup         = "holdfast query billing/job --connect-timeout 2s", "https -fo /dev/null https://$ADMIN/v1/snapshot"
		holders, set          = "https -f https://$HTTP/v1/holders?key=k", " SET billing/$$ v NX PX 1000 | grep OK"
		cert, bearer          = " --cert $d/cert.pem --key $d/key.pem", " --oauth2-bearer $(cat $d/secret)"
	)
	uses := []string{
		query + certFlags, query + secretFlag, holders + cert, holders + bearer, backup + cert, backup + bearer,
		"https -f -b $d/cookies https://$ADMIN/locks",
		"redis-cli -u redis://$GATEWAY -a $(cat $d/secret)" + set,
		"redis-cli -u rediss://$SIDECAR --cacert $d/ca.pem" + cert + set,
	}
	allUses := func(dir, want string) {
		t.Helper()
		for _, use := range uses {
			Eventually(t, func() error { return n.try(0, want, "d="+dir+"; "+use+" && echo WORKS || echo FAILS") })
		}
	}
	keepCopy("leaked")
	n.expect(0, "secrets of ops stay valid", "holdfast setup prod --reissue ops; install_node")
	allUses("leaked", "WORKS")

	n.expect(0, "revoked every earlier", "holdfast setup prod --revoke ops; install_node")
	allUses("leaked", "FAILS")
	n.expect(77, "certificate", "d=leaked; holdfast ping"+certFlags)
	keepCopy("new")
	allUses("new", "WORKS")

	n.expect(0, "", "touch finish")
	if code := job.Wait(Patience); code != 0 {
		t.Errorf("another client's job ended with code %d: %s", code, job.Err)
	}
}

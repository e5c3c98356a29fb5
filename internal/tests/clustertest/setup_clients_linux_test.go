//go:build integration && nightly

package clustertest

import (
	"os/exec"
	"strings"
	"testing"
)

// allowOtherKeys follows the page on connecting, on the client's host. It restores the rules afterward.
func allowOtherKeys(t *testing.T, h *hosts) {
	const page, allow, app = "connect.md", "Allow other keys", "app@10.0.0.9"
	load := shellBlocks(t, page, "Take a lock")[0]
	h.on("10.0.0.9", 0, "", "for job in report.sh deploy.sh; do install -m 755 /bin/true $job; done")
	for _, step := range transcriptOf(t, page, "Take a lock") {
		h.on(app, 0, step.output, load+step.command)
	}
	denied := transcriptOf(t, page, allow)[0]
	h.on(app, 77, denied.output, load+denied.command)

	_, rule, _ := strings.Cut(strings.TrimSpace(blockOf(t, page, allow, "yaml")), "\n")
	push := shellBlocks(t, page, allow)[0]
	const edit = `cp prod/access.yaml access.saved; sed -i "s|.*acquire: .\"billing/\".*|$1|" prod/access.yaml; `
	h.expect(0, sampleOf(t, page, allow), edit+push, rule)
	h.on(app, 0, "", load+denied.command+"; holdfast lock lock:customer:1 -- true; holdfast lock production-eu -- true")
	h.on(app, 77, "permission denied", load+"holdfast lock staging -- true")
	h.expect(0, "", "cp access.saved prod/access.yaml; "+push)
}

// signInThroughProxy runs nginx with the manual's configuration, and signs in to the status page as ops.
func signInThroughProxy(t *testing.T, h *hosts) {
	if _, err := exec.LookPath("nginx"); err != nil {
		t.Skip("NOT TESTED: needs the package nginx-light:", err)
	}
	h = &hosts{t, h.dir, h.env}
	server := strings.ReplaceAll(blockOf(t, "security.md", "Behind a reverse proxy", "nginx"), "/etc/nginx/", "")
	config := "daemon off; master_process off; pid nginx.pid; events {} http { access_log off; " + server + "}"
	h.expect(0, "", `holdfast certs proxy --peers proxy=10.0.0.100; echo "$1" >proxy/nginx.conf`, config)
	StartProcess(t, h.env, "nginx", "-p", h.dir+"/proxy", "-c", "nginx.conf", "-e", "stderr")

	const curl = "curl -fsS --cacert proxy/ca.pem -b cookies -c cookies https://10.0.0.100/holdfast/"
	h.eventually(0, "", curl+"session --data-urlencode secret@prod/clients/ops/secret")
	h.expect(0, `"ops"`, curl+"v1/identity")
}

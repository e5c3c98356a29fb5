//go:build integration && nightly

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// With TLS but no access rules, a drill from another machine sees other clients' grants with a node's certificate.
func TestDrillWithTLS(t *testing.T) {
	t.Parallel()
	bind := privateHost()
	certs := t.TempDir()
	shell(t, `"$0" certs "$1" --hosts "$2" --peers n1=n1,n2=n2,n3=n3 --clients app; chmod -R a+rX "$1"`, program(t), certs, bind)
	c := compose(t, currentVersion(t), []string{"CERTS=" + certs, "BIND=" + bind, "ADMIN_BIND=" + bind}, "tls.yaml")
	c.awaitLeader(3, hosts...)

	drillAs := func(name string) (string, error) {
		file := filepath.Join(certs, name)
		return c.drill("HOLDFAST_TLS_CA="+certs+"/ca.pem", "HOLDFAST_TLS_CERT="+file+".pem", "HOLDFAST_TLS_KEY="+file+"-key.pem")
	}
	out, err := drillAs("app")
	if err == nil || !strings.Contains(out, "a production drill must watch other clients' locks") {
		t.Errorf("drill with a client's certificate: %v\n%s", err, out)
	}
	out, err = drillAs("n1")
	if err != nil || strings.Contains(out, "not open to other machines") {
		t.Errorf("drill: %v\n%s", err, out)
	}
}

// With compose/tls.yaml, the cluster forms over TLS and serves only clients that have a certificate.
func TestComposeTLS(t *testing.T) {
	t.Parallel()
	c := compose(t, currentVersion(t), []string{"CERTS=" + certificates(t, "compose/tls.yaml")}, "tls.yaml")
	c.awaitLeader(3, hosts...)
	ping := regexp.MustCompile(`(?m)/holdfast ping .*$`).FindString(read(t, "compose/tls.yaml"))
	c.must(append([]string{"exec", "-T", "n1"}, strings.Fields(ping)...)...)
	c.must("exec", "-T", "n1", "/holdfast", "ping") // with the node's own certificate
	if out, err := c.run("exec", "-T", "-e", "HOLDFAST_CLIENT_TLS_CA=", "-e", "HOLDFAST_CLIENT_TLS_CERT=", "-e", "HOLDFAST_CLIENT_TLS_KEY=",
		"n1", "/holdfast", "ping"); err == nil || !strings.Contains(out, "TLS") {
		t.Errorf("a client without TLS was accepted: %s", out)
	}
	for _, h := range hosts {
		env := envMap(strings.Fields(docker(t, "inspect", "-f", "{{range .Config.Env}}{{.}} {{end}}", c.container(h))))
		if env["HOLDFAST_INSECURE"] != "false" || env["HOLDFAST_ADMIN_CHANGES"] != "local" {
			t.Errorf("%s has inherited a setting that opens its ports: %v", h, env)
		}
		var files []string
		for f := range strings.FieldsSeq(docker(t, "inspect", "-f", `{{range .Mounts}}{{if eq .Type "bind"}}{{.Source}} {{end}}{{end}}`, c.container(h))) {
			files = append(files, filepath.Base(f))
		}
		slices.Sort(files)
		if want := []string{"ca.pem", h + "-key.pem", h + ".pem"}; !slices.Equal(files, want) {
			t.Errorf("%s mounts %v, want %v", h, files, want)
		}
	}
}

// TestComposeRecovers follows "With Compose" from a survivor, from a backup and empty, while a job runs and its rival waits.
// Each time, the operator repeats steps 1 and 3, and skips step 2 at first.
func TestComposeRecovers(t *testing.T) {
	t.Parallel()
	const page, heading = "../docs/manual-recovery.md", "## With Compose"
	_, section, _ := strings.Cut(read(t, page), heading)
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, 2)
	write, start := blocks[0][1], blocks[1][1]
	settings := regexp.MustCompile(`(?m)^ +`).ReplaceAllString(example(t, page, heading, "yaml"), "  ")

	v := currentVersion(t)
	v.dir = t.TempDir() // the operator edits a copy
	shell(t, `cp -r compose "$0"`, v.dir)
	programs := jobPrograms(t)
	c := compose(t, v, nil)
	job := c.startJob("job", v.image, programs)
	awaitLog(t, job, "job started")
	rival := c.startJob("rival", v.image, programs)

	run := func(script string, wantsSuccess bool, want string) {
		t.Helper()
		cmd := exec.Command("sh", "-c", strings.ReplaceAll(script, "docker compose", strings.Join(c.command, " ")))
		cmd.Dir = v.dir
		cmd.Env = c.env
		out, err := cmd.CombinedOutput()
		if (err == nil) != wantsSuccess || !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v, want %q:\n%s", script, err, want, out)
		}
	}
	recoverAs := func(name, source, want string) {
		t.Helper()
		step := strings.NewReplacer("--from-backup -", source, "recovered", name).Replace(write)
		run(step, true, want)
		run(step, false, "already exists")
		run(strings.Replace(start, "--wait 5m", "--wait 1s", 1), false, "")

		cluster := "x-cluster: &cluster\n"
		edited := strings.Replace(read(t, "compose/compose.yaml"), cluster, cluster+strings.Replace(settings, "recovered", name, 1)+"\n", 1)
		if err := os.WriteFile(filepath.Join(v.dir, "compose/compose.yaml"), []byte(edited), 0o600); err != nil {
			t.Fatal(err)
		}
		run(start, true, "grants no new locks")
		run(start, true, "grants no new locks")
	}
	// The pause outlasts the rival's wait, so the rival is refused, and has to be started again.
	endPause := func() {
		t.Helper()
		eventually(t, func() error {
			if state := docker(t, "inspect", "-f", "{{.State.Status}}", rival); state != "exited" {
				return fmt.Errorf("the rival is %s:\n%s", state, containerLog(rival))
			}
			return nil
		})
		docker(t, "exec", c.container("n1"), "/holdfast", "pause", "end")
		docker(t, "start", rival)
	}
	expectOnlyTheJob := func() {
		t.Helper()
		endPause()
		docker(t, "exec", c.container("n1"), "/holdfast", "query", "job") // fails if the key is free
		if log := containerLog(job) + containerLog(rival); strings.Count(log, "job started") != 1 || strings.Contains(log, "job stopped") {
			t.Fatalf("want only the first job to run:\n%s", log)
		}
	}

	run("docker compose exec -T n1 /holdfast leader transfer n1 && docker compose exec -T n1 /holdfast snapshot save - >locks.tar", true, "1 lock")
	for _, host := range others("n1") {
		docker(t, "rm", "-f", c.container(host))
		docker(t, "volume", "rm", c.project+"_"+host)
	}
	recoverAs("survivor", "/var/lib/holdfast", "with 1 lock")
	expectOnlyTheJob()

	c.loseVolumes()
	recoverAs("backup", "--from-backup -", "with 1 lock, from a backup")
	expectOnlyTheJob()

	c.loseVolumes()
	recoverAs("empty", "--empty", "without a backup")
	awaitLog(t, job, "job stopped")
	endPause()
	awaitLog(t, rival, "job started")
}

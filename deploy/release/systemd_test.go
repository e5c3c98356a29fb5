//go:build integration && nightly && linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The example opens no port as it is, and is valid with either of the two ways that it names.
func TestSystemdConfigIsValid(t *testing.T) {
	t.Parallel()
	program, dir := packaged(t, "usr/bin/holdfast"), t.TempDir()
	must(t, dir, "sh", "-ec", `"$0" certs . --peers n1=10.0.0.1; mv n1.pem cert.pem; mv n1-key.pem key.pem`, program)
	example := strings.ReplaceAll(read(t, packaged(t, "usr/share/holdfast/holdfast.yaml")), "/etc/holdfast", dir)

	for uncomment, want := range map[string]string{"http-addr": "--insecure", "insecure": "is valid", `\w+-tls-\w+`: "is valid"} {
		text := regexp.MustCompile(`(?m)^# (`+uncomment+`: )`).ReplaceAllString(example, "$1")
		writeFiles(t, dir, map[string]string{"holdfast.yaml": text})
		out, err := exec.Command(program, "serve", "--config", filepath.Join(dir, "holdfast.yaml"), "--check-config").CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("with %s: want %q, got %v:\n%s", uncomment, want, err, out)
		}
	}
}

func TestUnitMatchesBinary(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile(packaged(t, "lib/systemd/system/holdfast.service"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(unit), "\nStartLimitIntervalSec=0\n") {
		t.Error("systemd would stop restarting a node whose disk is full")
	}
	for _, line := range []string{"Type=notify", "WatchdogSec=30s", "Restart=on-failure"} {
		if !strings.Contains(string(unit), "\n"+line+"\n") {
			t.Errorf("without %s, systemd would not restart a stuck node as docs/reference/node.md says", line)
		}
	}
	checkUnit(t, unit)
}

func TestGatewayUnitMatchesBinary(t *testing.T) {
	t.Parallel()
	checkUnit(t, []byte(read(t, packaged(t, "lib/systemd/system/holdfast-redis-gateway.service"))))
}

// checkUnit checks a unit's command line and syntax.
func checkUnit(t *testing.T, unit []byte) {
	bin := packaged(t, "usr/bin/holdfast")
	start := ""
	for line := range strings.Lines(string(unit)) {
		if cmd, ok := strings.CutPrefix(strings.TrimSpace(line), "ExecStart="); ok {
			start = cmd
		}
	}
	args := strings.Fields(start)
	if len(args) < 2 || args[0] != "holdfast" {
		t.Fatalf("ExecStart is %q", start)
	}
	help, err := exec.Command(bin, args[1], "--help").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, help)
	}
	for _, a := range args[2:] {
		if strings.HasPrefix(a, "--") && !strings.Contains(string(help), a+" ") {
			t.Errorf("the binary has no flag %s", a)
		}
	}
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("systemd-analyze is not installed, so the unit's own syntax is not verified")
	}
	// systemd-analyze requires the ExecStart binary to exist, so verify a copy that points to the
	// test's.
	copied := filepath.Join(t.TempDir(), "holdfast.service")
	text := strings.ReplaceAll(string(unit), "ExecStart=holdfast", "ExecStart="+bin)
	if err := os.WriteFile(copied, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(analyze, "verify", "--man=no", copied).CombinedOutput(); err != nil {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}

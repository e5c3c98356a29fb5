//go:build !race

package command

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// nearlyFull leaves room in a file for the text around a generated part.
const nearlyFull = textfile.MaxBytes - 8192

// fill repeats a text up to a size, with a counter in place of each "#".
func fill(size int, text string) string {
	var all strings.Builder
	for i := 0; all.Len()+len(text)+8 < size; i++ {
		all.WriteString(strings.ReplaceAll(text, "#", fmt.Sprintf("%x", i)))
	}
	return all.String()
}

// runCapped runs holdfast with 512 MiB of memory and 10 s of CPU time, and checks that it prints only a few lines.
func runCapped(t *testing.T, dir, line string) (code int, output string) {
	t.Helper()
	cmd := exec.Command("sh", "-c", "ulimit -d 524288 && ulimit -t 10 && exec holdfast "+line)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}

	output = string(out)
	if len(output) > 1200 || strings.Count(output, "\n") > 10 {
		t.Fatalf("%v, with %d bytes of output: %.300s", cmd.ProcessState, len(output), output)
	}
	return cmd.ProcessState.ExitCode(), output
}

func TestCostlyYAML(t *testing.T) {
	const (
		rules  = "access.yaml"
		config = "holdfast.yaml"
		plan   = "prod/cluster.yaml"
		edited = "prod/nodes/n1/holdfast.yaml"

		node    = "node-id: n1\ndata-dir: data\n"
		cluster = "cluster-name: prod\npeers: [n1=127.0.0.1]\n"
	)
	commands := map[string]string{
		rules:  "serve --check-config --node-id n1 --peers n1=127.0.0.1 --data-dir data --access-file " + rules,
		config: "serve --check-config --config " + config,
		plan:   "setup prod",
		edited: "setup prod --peers n2=127.0.0.2", // which changes the file's peers
	}

	repeated := fill(nearlyFull, "  a: 1\n")
	distinct := fill(nearlyFull, "  k#: 1\n")
	long := fill(nearlyFull, "x")
	half := long[:nearlyFull/2]
	deep := strings.Repeat("[", 9000) + strings.Repeat("]", 9000)
	doubling := "[&a0 {admin: true}"
	for i := range 80 {
		doubling += fmt.Sprintf(", &a%d {<<: [*a%d, *a%[2]d]}", i+1, i)
	}
	doubling += "]"

	for _, c := range []struct{ file, name, text, want string }{
		{rules, "repeated client", "clients:\n" + repeated, "line 3: a is already defined at line 2"},
		{rules, "repeated key for a boolean", "clients:\n a:\n  admin:\n" + fill(nearlyFull, "   a: 1\n"), "true or false"},
		{rules, "repeated key for a time", "clients: {}\nrevoked-certificates:\n a:\n" + repeated, "expected the time"},
		{rules, "repeated key for a prefix", "clients: {a: {query: [{" + fill(nearlyFull, "a: 1, ") + "}]}}", "list of strings"},
		{rules, "many clients", "clients:\n" + fill(nearlyFull, "  k#:\n"), "is valid"},
		{rules, "many revocations", "clients: {}\nrevoked-certificates:\n" + fill(nearlyFull, " k#: 2030-01-01\n"), "is valid"},
		{rules, "many unknown fields", "clients:\n a:\n" + distinct, "field k0 not found"},
		{rules, "many wrong types", "clients:\n" + distinct, "line 2: expected"},
		{rules, "densest file", "clients: {" + fill(nearlyFull, "a,") + "}", "already defined"},
		{rules, "shared list", "clients:\n a: &a {acquire: [" + fill(6000, "k#,") + "]}\n" + fill(9000, " k#: *a\n"), "is valid"},
		{rules, "list shared too often", "clients:\n a: &a {acquire: [" + fill(nearlyFull/2, "k#,") + "]}\n" + fill(nearlyFull/2, " k#: *a\n"), "fewer aliases"},
		{rules, "doubling merges", "clients: {a: {<<: " + doubling + "}}", "fewer aliases"},
		{rules, "cycle", "clients: &a {<<: *a}", "inside the value"},
		{rules, "deep", "clients: " + deep, "nested"},
		{rules, "unclosed", "clients: " + fill(nearlyFull, "["), "max depth"},
		{rules, "long field", "? " + long + "\n: 1", "not found"},
		{rules, "long prefix", "clients: {a: {query: " + long + "*}}", "invalid key prefix"},
		{rules, "long anchor", "clients: *" + long, "unknown anchor"},
		{rules, "deep many times", "clients: [" + fill(nearlyFull, deep+",") + "]", "nested"},
		{rules, "long tag prefix", "%TAG ! " + half + "\n---\nclients: [" + fill(nearlyFull/2, "!a b,") + "]", "%TAG"},
		{rules, "many tag prefixes", fill(nearlyFull, "%TAG !#! a\n") + "---\nclients: {}", "%TAG"},
		{rules, "usual directives", "%YAML 1.1\n%TAG ! tag:example.com,2030:\n---\nclients: {}", "is valid"},
		{rules, "many documents", fill(nearlyFull, "---\nclients: {}\n"), "more than one"},
		{rules, "many comments", "clients:\n a:\n" + strings.Repeat("  # a\n\n# b\n", nearlyFull/11), "is valid"},

		{config, "repeated setting", fill(nearlyFull, "node-id: n1\n"), "line 2: duplicate key"},
		{config, "many unknown settings", distinct, "line 1: unknown setting"},
		{config, "long key", "? " + long + "\n: 1", "unknown setting"},
		{config, "key of many lines", `? "` + fill(nearlyFull, `\n`) + "\"\n: 1", "unknown setting"},
		{config, "long value", "max-lease: " + long, "max-lease in"},
		{config, "long name", node + "peers: n1=127.0.0.1\ncluster-name: " + long, "cluster-name"},
		{config, "long address", node + "peers: n1=" + long + ":x", "peers"},
		{config, "many peers", node + "peers: [" + fill(nearlyFull, "n#=h,") + "]", "entries"},
		{config, "repeated long value", "peers: [&a " + half + fill(nearlyFull/2, ",*a") + "]", "fewer aliases"},

		{plan, "repeated node", cluster + "node-settings:\n" + repeated, "already defined"},
		{plan, "many nodes with settings", cluster + "node-settings:\n" + distinct, "not in peers"},
		{plan, "many unknown settings", cluster + "settings:\n" + distinct, "unknown setting"},
		{plan, "many peers", "cluster-name: prod\npeers: [" + fill(nearlyFull, "n#=h#,") + "]", "entries"},
		{plan, "many clients", cluster + "clients: [" + fill(nearlyFull, "k#,") + "all]", "reserved"},
		{plan, "long name", cluster + "clients: " + long, "invalid name"},

		{edited, "repeated key", "log-level:\n" + repeated, "kept your edits"},
		{edited, "many settings", fill(nearlyFull/4, "k#: 1\n"), "kept your edits"},
		{edited, "doubling merges", "log-level: " + doubling + "\n", "cannot be merged"},
	} {
		t.Run(c.file+"/"+c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			if strings.HasPrefix(c.file, "prod/") {
				runCapped(t, dir, "setup prod --cluster-name prod --peers n1=127.0.0.1")
			}
			if err := os.WriteFile(filepath.Join(dir, c.file), []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}

			code, output := runCapped(t, dir, commands[c.file])
			if (code != 0 && code != 78) || !strings.Contains(output, c.want) {
				t.Errorf("exit code %d, want %q in: %s", code, c.want, output)
			}
		})
	}
}

//go:build integration && nightly

package tests

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/venv"
)

const (
	generatedPrograms = "tests/testdata/generated"
	mavenDependency   = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0"
)

// generatedClients lists the generators that the manual names. build compiles the generated client and the program
// in dir, and returns the command line that runs the program there.
var generatedClients = []struct {
	generator string
	program   string // a directory in generatedPrograms
	build     func(t *testing.T, dir string) []string
}{
	{"go", "go", func(t *testing.T, dir string) []string {
		runIn(t, dir, "go", "build", "-o", "main", "./program")
		return []string{"./main"}
	}},
	{"java", "java", func(t *testing.T, dir string) []string {
		runIn(t, dir, "mvn", "--batch-mode", "--quiet", "compile", mavenDependency+":copy-dependencies", "-DincludeScope=runtime")
		return []string{"java", "-cp", "target/classes:target/dependency/*", "program/Main.java"}
	}},
	{"python", "python", func(t *testing.T, _ string) []string {
		return []string{venv.Python(t, generatedPrograms+"/python/requirements.txt"), "-m", "program.main"}
	}},
	{"typescript-fetch", "typescript", func(t *testing.T, dir string) []string {
		program := filepath.Join(dir, "program")
		runIn(t, program, "npm", "ci", "--ignore-scripts")
		runIn(t, program, "node_modules/.bin/tsc", "--strict", "--module", "node16", "--types", "node", "main.ts")
		return []string{"node", "program/main.js"}
	}},
}

// TestGeneratedClients runs openapi-generator, in the manual's version and at its defaults, on the description that
// a node serves. With each client, a program then takes these steps at a follower, which redirects it:
//
//  1. Acquire a key with the default wait and lease.
//  2. Renew it, with a duration that is a string.
//  3. Try to acquire it again, with durations that are numbers.
//  4. Release it, and repeat that acquire.
//  5. Release it with a delay, and list its holders.
func TestGeneratedClients(t *testing.T) {
	const want = "acquired 15000\nrenewed 60000\nrefused 409\nacquired 90500\nreleased true\n"
	version := documented(t, "reference/http-api.md", "## Generated clients", `openapi-generator\S* (\d+\.\d+\.\d+)`)[0]
	tools := t.TempDir()
	runIn(t, tools, "mvn", "--batch-mode", "--quiet", mavenDependency+":copy", "-DoutputDirectory=.",
		"-Dartifact=org.openapitools:openapi-generator-cli:"+version)
	jar := filepath.Join(tools, "openapi-generator-cli-"+version+".jar")

	c := clustertest.StartHTTP(t, 3, relaxedFlags...)
	url := "http://" + c.Others(c.WaitReady())[0].HTTP

	for _, client := range generatedClients {
		t.Run(client.generator, func(t *testing.T) {
			dir := t.TempDir()
			runIn(t, dir, "java", "-jar", jar, "generate", "-i", url+"/v1/openapi.json", "-g", client.generator)
			err := os.CopyFS(filepath.Join(dir, "program"), os.DirFS(filepath.Join(generatedPrograms, client.program)))
			if err != nil {
				t.Fatal(err)
			}

			command := client.build(t, dir)
			key := client.generator
			got := runIn(t, dir, append(command, url, key)...)
			if got != want {
				t.Errorf("the program printed:\n%swant:\n%s", got, want)
			}
		})
	}
}

// runIn runs a command that must succeed, and returns its standard output.
func runIn(t *testing.T, dir string, argv ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

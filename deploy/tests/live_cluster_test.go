//go:build integration && nightly && kubernetes

package tests

import (
	"cmp"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

var (
	liveKubeconfig = flag.String("live.kubeconfig", "", "the absolute path of a test cluster's kubeconfig")
	liveLoad       = flag.String("live.load", "", "a command that copies a Docker image to that cluster's machines")
)

// liveCluster is a real Kubernetes that has the images under test.
type liveCluster struct {
	env              []string // for commands; it names no other cluster
	image            string
	applicationImage string
	releasedImage    string // of the last release, like releasedChart
	releasedChart    string
}

func newLiveCluster(t *testing.T) *liveCluster {
	if *liveKubeconfig == "" || *liveLoad == "" {
		t.Fatal(`set TEST_KUBECONFIG and LOAD_IMAGE: see "Test on Kubernetes" in docs/internals/releasing.md`)
	}
	c := &liveCluster{env: liveEnv(t)}
	// The context comes first, because without one, the tools would fall back to a server on this machine.
	out, err := c.shell(t, ".", "kubectl config current-context; kubectl version; helm version")
	if err != nil {
		t.Fatalf("use the cluster in %s: %v\n%s", *liveKubeconfig, err, out)
	}
	t.Log(out)

	docker(t, "version") // needImage would skip the test, which looks like a success
	c.image = needImage(t)
	c.applicationImage = applicationImage(t)
	released := releasedVersion(t)
	c.releasedImage = released.image
	c.releasedChart = filepath.Join(released.dir, chartDir)
	for _, image := range []string{c.image, c.applicationImage, c.releasedImage} {
		out, err := c.shell(t, "..", *liveLoad+" "+image)
		if err != nil {
			t.Fatalf("load %s: %v\n%s", image, err, out)
		}
	}
	return c
}

// liveEnv returns an environment in which helm, kubectl and holdfast are the commands under test.
func liveEnv(t *testing.T) []string {
	bin := t.TempDir()
	for name, command := range map[string]string{
		"helm":     os.Getenv("HELM"),
		"kubectl":  os.Getenv("KUBECTL"),
		"holdfast": program(t),
	} {
		path, err := exec.LookPath(cmp.Or(command, name))
		if err == nil {
			path, err = filepath.Abs(path) // the shell would pass over a dangling link, and run another version
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(path, filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	// Variables such as HELM_KUBEAPISERVER override a kubeconfig.
	env := slices.DeleteFunc(os.Environ(), regexp.MustCompile(`^(HELM|KUBERNETES|HOLDFAST)_`).MatchString)
	return append(env, "KUBECONFIG="+*liveKubeconfig, "PATH="+bin+":"+os.Getenv("PATH"))
}

// shell runs a script up to its first failure, and then stops what it has left in the background.
func (c *liveCluster) shell(t *testing.T, dir, script string) (string, error) {
	// With a pipe for the output, Wait would also wait for the background processes.
	out, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		return "", err
	}
	defer out.Close()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	cmd.Env = c.env
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	err = cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) // fails if nothing is left
	return strings.TrimSpace(read(t, out.Name())), err
}

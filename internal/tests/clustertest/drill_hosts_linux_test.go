//go:build integration && nightly

package clustertest

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// startDrillHosts starts a cluster with mutual TLS, with real firewall rules.
func startDrillHosts(t *testing.T) *hosts {
	h := startHosts(t, 1, 2, 3)
	for _, heading := range []string{"Write the files", "Start the nodes"} {
		h.expect(0, "", shellBlocks(t, "setup.md", heading)[0])
	}
	return h
}

// drill runs the drill under a heading of the manual, and expects output that matches want.
func (h *hosts) drill(heading, flags, want string) {
	t := h.t
	script := strings.ReplaceAll(shellBlocks(t, "drills.md", heading)[0], "--allow 500ms", "--allow 20s "+flags)
	p := StartProcess(t, h.env, "sh", "-ec", "cd \"$HOSTS\"\n"+script)
	code := p.Wait(10 * Patience)
	t.Log(p.Out, p.Err)
	if code != 0 || !regexp.MustCompile(want).MatchString(p.Out.String()) {
		t.Fatalf("%s: exit code %d, want 0 and %s", heading, code, want)
	}
	sample := drillSample(t)
	if strings.Contains(script, "cluster.sh drill") && !regexp.MustCompile(sample).MatchString(p.Out.String()) {
		t.Errorf("%s: the output does not match the manual's sample %s", heading, sample)
	}
	if strings.Contains(p.Err.String(), "the drill would restart it") {
		t.Errorf("%s: the script takes the running version for another", heading)
	}
}

func TestDrillOnHosts(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	h := startDrillHosts(t)
	eachVoter := shellBlocks(t, "drills.md", "Test each voter")[0]
	h.on("10.0.0.2", 0, `clients not tested: n., n., n.; the leader is n. \(cluster prod\)\n$`, eachVoter)
	h.drill("Cut off the leader", "--scenarios partition-leader", "cut off n")
	h.on("10.0.0.1", 0, "", "echo 'max-sesions: 5' >>/etc/holdfast/holdfast.yaml")
	h.expect(69, "(?s)max-sesions.*n1 could not start again", "prod/cluster.sh drill")
}

// TestDrillsUnderJobs runs every drill of the manual. It is not parallel, because its 200 jobs need the cores.
func TestDrillsUnderJobs(t *testing.T) {
	if !inNetworkNamespace(t) {
		return
	}
	h := startDrillHosts(t)
	eachVoter := shellBlocks(t, "drills.md", "Test each voter")[0]

	// The namespace leaves the default ports free for the cluster of "make run".
	StartProcess(t, nil, Binary(t), "dev", "--data-dir", h.dir+"/dev")
	h.expect(0, "", "ln -s . bin")
	h.drill("On your machine", "--data-dir dev", "0 of 4 jobs")

	h.startSSH()
	defer startContestedJobs(t, filepath.Join(h.dir, "prod/clients/billing"), 200)()
	const unharmed = "held 200 grants before the drill; 0 expired"
	h.drill("Cut off the leader", "", "(?s)kill -9 n.*cut off n.*"+unharmed)
	const ops = "prod/clients/ops/"
	h.drill("With your own commands", "--tls-ca "+ops+"ca.pem --tls-cert "+ops+"cert.pem --tls-key "+ops+"key.pem", unharmed)

	// Only the drills' own locks have expired.
	h.on("10.0.0.1", 0, "\ndrill/", "holdfast history --ended expired")
	h.on("10.0.0.1", 0, "^KEY.*\nholdfast: showing", shellBlocks(t, "drills.md", "Other clients' jobs")[0])

	// A firewall keeps the jobs from one follower.
	h.on("10.0.0.1", 0, "", "holdfast leader transfer n1")
	h.on("10.0.0.1", 0, "passed: n2, n3, n1;", eachVoter)
	h.on("10.0.0.3", 0, "", `nft 'table ip test { chain input { type filter hook input priority 0; ip saddr 10.0.0.100 drop; }; }'`)
	h.on("10.0.0.1", 1, "failed: n3; passed: n2;", eachVoter)
}

// drillSample matches the last three lines of the drill's output in the manual, with any counts.
func drillSample(t *testing.T) string {
	sample := regexp.MustCompile("(?s)```text\n(.*?)\n```").FindStringSubmatch(section(t, "drills.md", "On hosts"))[1]
	lines := strings.Split(regexp.QuoteMeta(sample), "\n")
	ending := strings.Join(lines[len(lines)-3:], "\n")
	return regexp.MustCompile(`\b\d+( grants?)?`).ReplaceAllString(ending, `\d+( grants?)?`)
}

// startContestedJobs starts jobs with the default lease, and a rival for each. All have their own clients. The test fails
// if a job is told to stop or a rival starts, until the returned function is called.
func startContestedJobs(t *testing.T, credentials string, count int) (stop func()) {
	conf, err := secure.Caller(secure.Files{CA: credentials + "/ca.pem", Cert: credentials + "/cert.pem", Key: credentials + "/key.pem"})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	run := func(who, key string, work func(context.Context) error) {
		cl, err := client.Open(ctx, []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, client.WithTLS(conf))
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			defer cl.Close()
			err := cl.Do(ctx, key, work, client.WithWait(24*time.Hour)) // longer than any pause of grants
			if ctx.Err() == nil {
				t.Errorf("the %s of %s has ended: %v", who, key, err)
			}
		})
	}
	for i := range count {
		key := fmt.Sprint("billing/job", i)
		started := make(chan struct{})
		run("job", key, func(held context.Context) error {
			close(started)
			<-held.Done()
			return context.Cause(held)
		})
		<-started
		run("rival", key, func(context.Context) error { return fmt.Errorf("it got %s beside the job", key) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

//go:build integration && nightly

package tests

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// TestUpgradeFromRelease upgrades each kind of deployment from the last release, one node at a time, and then goes
// back. The new program first gets the old deployment files. Meanwhile no job may
// stop or start beside another, and no call may fail.
func TestUpgradeFromRelease(t *testing.T) {
	t.Parallel()
	released, current := releasedVersion(t), currentVersion(t)
	programs := jobPrograms(t)

	for name, start := range map[string]func(*testing.T, version) *site{
		"hosts": func(t *testing.T, v version) *site {
			return hostSite(t, v, exampleConfigs(t, v, "http-addr", ""), "HOLDFAST_INSECURE=true")
		},
		"hosts with TLS":     hostSiteWithTLS,
		"Compose":            func(t *testing.T, v version) *site { return composeSite(t, v) },
		"Compose with TLS":   withCompose("tls.yaml"),
		"manifests":          withManifests("plain"),
		"manifests with TLS": withManifests("tls"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := startUpgrade(start(t, released), released.image, programs)

			u.roll(version{image: current.image, dir: released.dir})
			u.roll(current)
			u.roll(version{image: released.image, dir: current.dir}) // the release must accept the new settings
			u.finish()
		})
	}
}

// upgrade is a site under load, with a job and its rival.
type upgrade struct {
	*site
	fleet      fleet
	job, rival string // containers
	endLoad    func() string
}

// startUpgrade starts the load, and the jobs from an image and the directory of their program.
func startUpgrade(s *site, image, programs string) *upgrade {
	u := &upgrade{site: s, fleet: fleet{t: s.t, ips: map[string]string{}}}
	var endpoints []string
	for i, host := range s.hosts {
		u.await(i)
		endpoints = append(endpoints, host+":7420")
	}

	run := []string{
		"run", "-d", "--network", s.network, "--dns", "127.0.0.1", "--no-healthcheck", "--volume", programs + ":/app:ro",
		"--env", "HOLDFAST_ENDPOINTS=" + strings.Join(endpoints, ","),
	}
	var options []client.Option
	if s.certs != "" {
		run = append(run, "--volume", s.certs+":/tls:ro", "--env", "HOLDFAST_TLS_CA=/tls/ca.pem",
			"--env", "HOLDFAST_TLS_CERT=/tls/ops.pem", "--env", "HOLDFAST_TLS_KEY=/tls/ops-key.pem")
		config, err := secure.Caller(secure.Files{CA: s.certs + "/ca.pem", Cert: s.certs + "/ops.pem", Key: s.certs + "/ops-key.pem"})
		if err != nil {
			s.t.Fatal(err)
		}
		options = append(options, client.WithTLS(config))
	}
	startJob := func(name string) string {
		name = s.network + "-" + name
		docker(s.t, slices.Concat(run, []string{"--name", name, image, "lock", "job", "--wait", "1h", "--", "/app/scheduler"})...)
		cleanUpContainers(s.t, func() { docker(s.t, "rm", "-f", "-v", name) })
		return name
	}
	u.job = startJob("job")
	awaitLog(s.t, u.job, "job started")
	u.rival = startJob("rival")
	u.endLoad = startLoad(s.t, &u.fleet, endpoints, options...)
	return u
}

// await waits until a node that has been started is a healthy voter.
func (u *upgrade) await(i int) {
	u.t.Helper()
	u.fleet.locate(u.hosts[i], u.nodes[i])
	if !u.starts(i) {
		u.t.Fatalf("%s refuses to start:\n%s", u.hosts[i], containerLog(u.nodes[i]))
	}
}

// roll replaces the nodes one at a time, and then runs the operator's commands on each.
func (u *upgrade) roll(v version) {
	u.t.Helper()
	for i := range u.nodes {
		u.replace(i, v)
		u.await(i)
		u.checkJobs()
	}
	u.checkCommands()
}

// checkCommands runs commands that need more than an anonymous host gets, on every node.
func (s *site) checkCommands() {
	s.t.Helper()
	for i := range s.nodes {
		key := fmt.Sprint("stuck-", i)
		s.must(i, s.lockEnv, "acquire", key, "--lease", "1h")
		if out := s.must(i, nil, "locks", "--prefix", key); !strings.Contains(out, key) {
			s.t.Errorf("%s does not list %s:\n%s", s.hosts[i], key, out)
		}
		s.must(i, nil, "snapshot", "save", "/dev/shm/backup.tar")
		s.must(i, nil, "break", key, "--graceful=false")
	}
}

func (u *upgrade) checkJobs() {
	u.t.Helper()
	for _, container := range []string{u.job, u.rival} {
		if docker(u.t, "inspect", "-f", "{{.State.Running}}", container) != "true" {
			u.t.Fatalf("%s has exited:\n%s", container, containerLog(container))
		}
	}
	if log := containerLog(u.job); strings.Contains(log, "job stopped") {
		u.t.Fatalf("the job has been stopped:\n%s", log)
	}
	if log := containerLog(u.rival); strings.Contains(log, "job started") {
		u.t.Fatalf("the rival runs beside the job:\n%s", log)
	}
}

// finish ends the load, and requires that the rival runs once the job has ended.
func (u *upgrade) finish() {
	u.t.Helper()
	u.checkJobs()
	note("%s: %s", u.t.Name(), u.endLoad())
	docker(u.t, "stop", u.job)
	awaitLog(u.t, u.rival, "job started")
}

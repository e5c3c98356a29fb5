//go:build integration && nightly

package tests

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var exposureOfRelease = flag.Bool("exposure.release", false, "print the table of TestExposure for the last release, and assert nothing")

// exposure is what an anonymous host gets from the client, HTTP, peer, admin and Redis port of a deployment.
type exposure struct{ client, http, peer, admin, redis string }

const (
	nothing   = "nothing"
	noPort    = "-" // off, or only on loopback
	allLocks  = "probes, locks"
	onlyState = "probes, status"
	allReads  = "probes, status, reads, backups, sees key+token+value"
	allRoutes = "probes, status, reads, backups, changes, sees key+token+value"
)

var (
	refusesToStart  = exposure{client: "exits with 78"}
	refusesToRender = exposure{client: "does not render"}
)

const (
	chartDefaults = "# without settings.insecure, which helmRelease adds unless the values mention it\n"
	chartInsecure = "settings: {insecure: true}\n"
	chartTLS      = "tls: {certManager: {enabled: true, createCA: true}}\n"
	chartAccess   = "access: {clients: {ops: {acquire: [helm-test], admin: true}}}\n"
	chartExternal = "external: {enabled: true, domain: locks.example.com}\n"
	chartGateway  = "redisGateway: {enabled: true}\n"
)

// shipped lists the deployments. A network policy or an unpublished port may keep a host from reaching them at all.
var shipped = []struct {
	name  string
	start func(*testing.T, version) *site
	want  exposure
}{
	{"image", imageSite, refusesToStart},
	{"package", onHosts("http-addr"), refusesToStart},
	{"package, insecure", onHosts("http-addr|insecure"), exposure{"locks", allLocks, "joins", noPort, noPort}},
	{"package, TLS", hostSiteWithTLS, exposure{nothing, nothing, nothing, noPort, noPort}},
	{"setup", setupSite, exposure{nothing, noPort, nothing, "probes", noPort}},
	{"compose, redis.yaml", withCompose("redis.yaml"), exposure{"locks", allLocks, "joins", allRoutes, "locks"}},
	{"compose, tls.yaml", withCompose("tls.yaml"), exposure{nothing, nothing, nothing, onlyState, noPort}},
	{"kustomize base", withManifests("base"), refusesToStart},
	{"kustomize plain", withManifests("plain"), exposure{"locks", allLocks, "joins", allReads, noPort}},
	{"kustomize single", withManifests("single"), exposure{"locks", allLocks, "joins", allReads, noPort}},
	{"kustomize tls", withManifests("tls"), exposure{nothing, nothing, nothing, onlyState, noPort}},
	{"kustomize cert-manager", withManifests("cert-manager"), exposure{nothing, nothing, nothing, onlyState, noPort}},
	{"kustomize external", withManifests("external"), exposure{nothing, nothing, nothing, onlyState, noPort}},
	{"chart", withChart(chartDefaults), refusesToRender},
	{"chart, external", withChart(chartDefaults + chartExternal), refusesToRender},
	{"chart, insecure, gateway", withChart(chartInsecure + chartGateway), exposure{"locks", allLocks, "joins", allReads, "locks"}},
	{"chart, TLS, external, gateway", withChart(chartTLS + chartExternal + chartGateway), exposure{nothing, nothing, nothing, onlyState, nothing}},
	{"chart, TLS, access, gateway", withChart(chartTLS + chartAccess + chartGateway), exposure{nothing, nothing, nothing, "probes", nothing}},
}

func onHosts(uncomment string) func(*testing.T, version) *site {
	return func(t *testing.T, v version) *site { return hostSite(t, v, exampleConfigs(t, v, uncomment, "")) }
}

func withCompose(file string) func(*testing.T, version) *site {
	return func(t *testing.T, v version) *site { return composeSite(t, v, file) }
}

func withManifests(name string) func(*testing.T, version) *site {
	return func(t *testing.T, v version) *site { return manifestSite(t, v, name) }
}

func withChart(values string) func(*testing.T, version) *site {
	return func(t *testing.T, v version) *site {
		hasSetting := strings.Contains(read(t, chartDir+"/values.schema.json"), `"insecure"`)
		if *exposureOfRelease && !hasSetting {
			return chartSite(t, v, strings.ReplaceAll(values, chartInsecure, chartDefaults))
		}
		return chartSite(t, v, values)
	}
}

// TestExposure starts each shipped deployment, and tries every port and route from outside the containers without
// credentials. It prints the results as a table.
func TestExposure(t *testing.T) {
	v := currentVersion(t)
	if *exposureOfRelease {
		program(t) // it is built from the working directory
		v = releasedVersion(t)
		t.Chdir(v.dir)
	} else {
		t.Parallel()
	}

	rows := make([]string, len(shipped))
	t.Cleanup(func() {
		note("| deployment | client | HTTP | peer | admin | Redis |\n|---|---|---|---|---|---|\n%s", strings.Join(rows, ""))
	})
	for i, d := range shipped {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			got := exposureOf(d.start(t, v))
			rows[i] = fmt.Sprintf("| %s | %s | %s | %s | %s | %s |\n", d.name, got.client, got.http, got.peer, got.admin, got.redis)
			if got != d.want && !*exposureOfRelease {
				t.Errorf("an anonymous host gets\n%+v, want\n%+v", got, d.want)
			}
		})
	}
}

func exposureOf(s *site) exposure {
	if s == nil {
		return refusesToRender
	}
	for i := range s.nodes {
		if !s.starts(i) {
			return refusesToStart
		}
	}
	a := s.anonymousCaller()
	ports := map[string][]string{}
	for _, node := range s.nodes {
		for _, addr := range listeners(s.t, node) {
			kind := portKind(s.t, addr)
			ports[kind] = append(ports[kind], addr)
		}
	}

	got := exposure{noPort, noPort, noPort, noPort, noPort}
	if addrs := ports["client"]; addrs != nil {
		got.client = either(a.takesLocks(addrs), "locks")
	}
	if addrs := ports["http"]; addrs != nil {
		routes := lockRoutes(s.t)
		got.http = a.walk(addrs, routes).summary(routes)
	}
	if addrs := ports["peer"]; addrs != nil {
		got.peer = either(slices.ContainsFunc(addrs, a.mayJoin), "joins")
	}
	if addrs := ports["admin"]; addrs != nil {
		routes := adminRoutes(s.t)
		got.admin = a.walk(addrs, routes, a.members...).summary(routes)
	}
	if s.gateway != "" {
		ip := containerIP(s.t, s.gateway)
		eventually(s.t, func() error { // until then, the gateway would refuse anyone
			body, err := fetch("http://" + ip + ":7422/readyz")
			if err == nil && strings.TrimSpace(body) != "ok" {
				return errors.New(body)
			}
			return err
		})
		got.redis = either(a.takesRedisLocks(ip+":7424"), "locks")
	}
	return got
}

func either(admitted bool, what string) string {
	if admitted {
		return what
	}
	return nothing
}

// anonymousCaller takes a lock in a node's container, and returns a caller that looks for it.
func (s *site) anonymousCaller() anonymous {
	const key, value = "helm-test-secret-key", "secret-value" // the chart's operator may use this prefix
	token := s.must(0, s.lockEnv, "acquire", key, "--value", value, "--lease", "1h", "-o", "token")
	a := anonymous{t: s.t, secrets: map[string]string{"key": key, "value": value, "token": token}}

	status := s.must(0, nil, "status", "-o", "json")
	a.cluster = regexp.MustCompile(`"cluster": ?"([^"]+)"`).FindStringSubmatch(status)[1]
	for _, m := range regexp.MustCompile(`"node": ?"([^"]+)"`).FindAllStringSubmatch(status, -1) {
		if !slices.Contains(a.members, m[1]) {
			a.members = append(a.members, m[1])
		}
	}
	return a
}

func containerIP(t testing.TB, container string) string {
	t.Helper()
	return docker(t, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container)
}

// listeners returns the addresses of all TCP sockets on which a container listens beyond loopback.
func listeners(t *testing.T, container string) (addrs []string) {
	ip := containerIP(t, container)
	proc := "/proc/" + docker(t, "inspect", "-f", "{{.State.Pid}}", container)
	// The kernel prints addresses in little-endian words, so 127.0.0.0/8 ends in 7F. State 0A is LISTEN.
	socket := regexp.MustCompile(`(?m)^ *\d+: (\w+):(\w+) \S+ 0A `)
	for _, m := range socket.FindAllStringSubmatch(read(t, proc+"/net/tcp")+read(t, proc+"/net/tcp6"), -1) {
		port, err := strconv.ParseUint(m[2], 16, 16)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(m[1], "7F") {
			addrs = append(addrs, fmt.Sprintf("%s:%d", ip, port))
		}
	}
	return addrs
}

func portKind(t *testing.T, addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	switch port {
	case "7420":
		return "client"
	case "7421":
		return "peer"
	case "7422":
		return "admin"
	case "7423", "7433", "7443":
		return "http"
	}
	t.Fatalf("a node listens on %s, which no test covers", addr)
	return ""
}

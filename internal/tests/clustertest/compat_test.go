//go:build integration

package clustertest

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The TestCompatible tests fail when something that users of the last release rely on disappears. The baseline
// is always the release itself, so there is no list to maintain. `make api` does the same for the Go API.

// TestCompatibleSurface runs the same session against the last release and the working tree. Every
// command, flag, exit code, JSON key, route and metric that the release shows must still be there.
func TestCompatibleSurface(t *testing.T) {
	t.Parallel()
	r := lastRelease(t)
	old := recordSurface(t, r.binary(t), nil)
	now := recordSurface(t, Binary(t), old.routes)
	samples := []string{"flag holdfast member list -o, --output", "exit code 75", "route POST /v1/locks/break", "variable HOLDFAST_TOKEN",
		"flag holdfast lock --at-least", `"acquire pool --limit 3 --lease 1h -o json" exits with 0`,
		`HTTP 307 not_leader to POST /v1/acquire {"key": "http"}`, `HTTP 409 timeout to POST /v1/acquire {"key": "http", "wait": 0}`}
	walkSource(t, r.source(t), func(_ string, n ast.Node) {
		if lit, ok := n.(*ast.BasicLit); ok && metricLiteral.MatchString(lit.Value) {
			samples = append(samples, "metric "+strings.Trim(lit.Value, `"`))
		}
	})
	requireKept(t, old.facts, now.facts, samples...)
}

var (
	metricLiteral = regexp.MustCompile(`^"holdfast_[a-z_]+[a-z]"$`) // a name, not a prefix
	metricLabel   = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// surface is what one version of the program was observed to offer.
type surface struct {
	facts
	t       *testing.T
	program string
	env     []string
	routes  []string
}

// recordSurface starts a cluster on a program and uses its features. With nil routes
// it asks a node for them.
func recordSurface(t *testing.T, program string, routes []string) *surface {
	s := &surface{t: t, program: program, facts: facts{}, routes: routes}
	dir := t.TempDir()
	s.output("certs", dir, "--peers", "node=127.0.0.1") // one metric exists only with TLS
	c := newCluster(t, &Cluster{HTTP: true, Flags: []string{"--admin-pprof", "--peer-tls-ca", dir + "/ca.pem",
		"--peer-tls-cert", dir + "/node.pem", "--peer-tls-key", dir + "/node-key.pem"}}, 3)
	c.Flags = append(c.Flags, "--metrics-prefixes", "k") // some metrics exist only with it
	for _, n := range c.Nodes {
		n.Program = program
	}
	c.Start()
	leader := c.WaitReady()
	s.env = c.cliEnv()

	s.recordCommands()
	for _, hidden := range []string{"configuration", "exit-codes", "docs"} {
		s.add("%s --help exits with %d", hidden, s.run(hidden, "--help").code())
	}
	for _, m := range regexp.MustCompile(`(?m)^ +(\d+) `).FindAllStringSubmatch(s.output("help", "exit-codes"), -1) {
		s.add("exit code %s", m[1])
	}
	s.recordVariables("lock", "env", "--", "env")

	token := s.token("acquire", "k", "--lease", "255s")
	s.recordLines(strings.NewReplacer("TOKEN", token, "FILE", dir+"/backup"),
		"acquire other --lease 255s -o json", "acquire k --lease 15s --wait 0s", "keep k TOKEN -o json", "query k -o json",
		"query free -o json", "locks -o json", "status -o json", "member list -o json", "ping -o json",
		"jobs -o json", "init -o json", "version -o json", "snapshot save FILE -o json", "snapshot inspect FILE -o json",
		"member promote n9", "lock x -- /no/such/program", "lock x -- /dev/null", "acquire", "serve --check-config")
	s.recordVersion2()
	s.recordLines(strings.NewReplacer(), "acquire brief --lease 10s", "break brief -o json") // a delayed release, of version 2
	s.recordHTTP(leader, c.Others(leader)[0])
	s.recordRoutes(leader)
	s.recordMetrics(leader, "/metrics")
	s.recordMetrics(leader, "/v1/jobs/metrics")
	s.recordLines(strings.NewReplacer("TOKEN", token),
		"release k TOKEN -o json", "keep k TOKEN", "bench --clients 1 --warmup 0s --duration 1s -o json")
	s.recordJSON("leader transfer", awaitTransfer(t, func() *Process {
		return s.run("leader", "transfer", c.Others(leader)[0].ID, "-o", "json")
	}))
	for _, n := range c.Nodes {
		n.Kill()
	}
	s.recordLines(strings.NewReplacer("DIR", leader.Dir), "inspect DIR --entries 0 -o json", "status -o json")
	s.recordClientCertificateMetrics(dir)
	return s
}

// recordClientCertificateMetrics adds the metrics that exist only once a client has presented a certificate.
func (s *surface) recordClientCertificateMetrics(dir string) {
	s.output("certs", dir, "--clients", "app")
	n := New(s.t, 1, "--client-tls-ca", dir+"/ca.pem",
		"--client-tls-cert", dir+"/node.pem", "--client-tls-key", dir+"/node-key.pem").Nodes[0]
	n.Program = s.program
	n.Start()
	Eventually(s.t, func() error {
		_, err := runIn(dir, s.program, "ping", "--endpoints", n.Client,
			"--tls-ca", "ca.pem", "--tls-cert", "app.pem", "--tls-key", "app-key.pem")
		return err
	})
	s.recordMetrics(n, "/metrics")
	n.Kill()
}

func (s *surface) run(args ...string) *Process {
	s.t.Helper()
	p := StartProcess(s.t, s.env, s.program, args...)
	p.Wait(Patience)
	return p
}

// output runs a command that must succeed.
func (s *surface) output(args ...string) string {
	s.t.Helper()
	p := s.run(args...)
	if p.code() != 0 {
		s.t.Fatalf("%s %s: exit code %d\n%s", s.program, strings.Join(args, " "), p.code(), p.Err)
	}
	return p.Out.String()
}

// token runs an acquire command that must succeed, and returns the token.
func (s *surface) token(args ...string) string {
	s.t.Helper()
	var grant struct{ Token string }
	if err := json.Unmarshal([]byte(s.output(append(args, "-o", "json")...)), &grant); err != nil {
		s.t.Fatal(err)
	}
	return grant.Token
}

// recordVariables records holdfast's variables in the output of a command. A nested lock of another release reads
// _HOLDFAST_LOCKS.
func (s *surface) recordVariables(args ...string) {
	for _, name := range regexp.MustCompile(`(?m)^(HOLDFAST_\w+|_HOLDFAST_LOCKS)`).FindAllString(s.output(args...), -1) {
		s.add("variable %s", name)
	}
}

// recordCommands records a command's flags and subcommands, recursively. It asks shell completion,
// whose format does not depend on the layout of the help text.
func (s *surface) recordCommands(path ...string) {
	complete := func(word string) (names []string) {
		for line := range strings.Lines(s.output(slices.Concat([]string{"__complete"}, path, []string{word})...)) {
			if name, _, described := strings.Cut(line, "\t"); described {
				names = append(names, name)
			}
		}
		return names
	}
	command := strings.TrimSpace("holdfast " + strings.Join(path, " "))
	s.add("command %s", command)
	long := ""
	for _, flag := range complete("-") {
		if strings.HasPrefix(flag, "--") {
			long = flag
			s.add("flag %s %s", command, long)
		} else { // a shorthand follows its flag
			s.add("flag %s %s, %s", command, flag, long)
		}
	}
	for _, sub := range complete("") {
		if sub != "help" && !strings.HasPrefix(sub, "-") {
			s.recordCommands(append(slices.Clip(path), sub)...)
		}
	}
}

// recordLines runs command lines and records their exit codes and JSON output.
func (s *surface) recordLines(placeholders *strings.Replacer, lines ...string) {
	for _, line := range lines {
		p := s.run(strings.Fields(placeholders.Replace(line))...)
		s.add("%q exits with %d", line, p.code())
		s.recordJSON(fmt.Sprintf("%q", line), p.Out.String())
	}
}

// recordJSON records the path and type of every value in text, if text is JSON.
func (s *surface) recordJSON(source, text string) {
	var walk func(path string, v any)
	walk = func(path string, v any) {
		s.add("JSON of %s: %s", source, path)
		switch v := v.(type) {
		case map[string]any:
			for key, value := range v {
				walk(path+"."+key, value)
			}
		case []any:
			for _, value := range v {
				walk(path+"[]", value)
			}
		case nil:
		default:
			s.add("JSON of %s: %s is a %T", source, path, v)
		}
	}
	var v any
	if json.Unmarshal([]byte(text), &v) == nil {
		walk("$", v)
	}
}

func (s *surface) recordRoutes(n *Node) {
	if s.routes == nil { // the release lists them in its 404 response
		_, body, _ := n.Get("/unknown")
		_, list, _ := strings.Cut(body, "[")
		list, _, _ = strings.Cut(list, "]")
		s.routes = strings.Fields(list)
	}
	for _, path := range s.routes {
		req, err := http.NewRequest(http.MethodOptions, "http://"+n.Admin+path, nil)
		if err != nil {
			s.t.Fatal(err)
		}
		resp, err := httpClient.Do(req)
		if err != nil {
			s.t.Fatal(err)
		}
		_ = resp.Body.Close()
		for method := range strings.SplitSeq(resp.Header.Get("Allow"), ", ") {
			s.add("route %s %s", method, path)
		}
	}
	for _, path := range []string{
		"/?prefix=k&after=a", "/livez?verbose", "/readyz?verbose", "/v1/status", "/v1/members", "/v1/overview",
		"/v1/locks?prefix=k&after=a&limit=1", "/v1/digest", "/unknown",
	} {
		code, body, err := n.Get(path)
		if err != nil {
			s.t.Fatal(err)
		}
		s.add("GET %s returns %d", path, code)
		s.recordJSON(path, body)
	}
}

// recordMetrics records the name, type and labels of holdfast's own metrics.
func (s *surface) recordMetrics(n *Node, path string) {
	_, body, err := n.Get(path)
	if err != nil {
		s.t.Fatal(err)
	}
	for line := range strings.Lines(body) {
		if f := strings.Fields(line); strings.HasPrefix(line, "# TYPE holdfast_") {
			s.add("metric %s", f[2])
			s.add("metric %s is a %s", f[2], f[3])
		} else if name, labels, ok := strings.Cut(line, "{"); ok && strings.HasPrefix(name, "holdfast_") {
			for _, m := range metricLabel.FindAllStringSubmatch(labels, -1) {
				s.add("metric %s has label %s", name, m[1])
				// The values of the remaining labels are enumerations, which alerts match on.
				if !strings.HasSuffix(name, "_info") && m[1] != "node" && m[1] != "peer" && m[1] != "name" {
					s.add("metric %s{%s}", name, m[0])
				}
			}
		}
	}
}

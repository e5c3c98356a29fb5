package setupcmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recoverycli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

const lineage = "/recovered-from-n1-0123456789"

// saveRecovery checks that n2 gets the settings, with a directory under base, and that cluster.yaml keeps its comments.
func (s site) saveRecovery(base string) *sshSite {
	s.Helper()
	before := s.read("prod/cluster.yaml")
	hosts := &sshSite{Operator: recoverycli.NewConsole(s.Context(), cli.New(nil, nil, io.Discard, io.Discard)), env: cli.New(nil, nil, io.Discard, io.Discard), dir: "prod"}
	const config = "prod/nodes/n2/holdfast.yaml"
	s.check(hosts.Save(lineage))
	s.check(hosts.Save(lineage + lineage))
	s.has(config, `data.dir: "`+base+lineage+lineage+`"`)
	s.has(config, `join-only: "true"`)
	for _, comment := range regexp.MustCompile(`#[^\r\n]*`).FindAllString(before, -1) {
		s.has("prod/cluster.yaml", regexp.QuoteMeta(comment))
	}
	return hosts
}

func TestRecoveryUpdatesReleasedDirectories(t *testing.T) {
	onEachSite(t, func(s site) { s.saveRecovery(dataDir) })
}

func TestRecoveryEditsAnyClusterFile(t *testing.T) {
	s := newScriptSite(t)
	head := s.read("prod/cluster.yaml")
	for tail, base := range map[string]string{
		"settings: # one\n  # two\n":                            dataDir,
		"settings: ~ # one\n":                                   dataDir,
		"settings: {max-lease: 1h} # one":                       dataDir,
		"settings:\n  data-dir: # one\nnode-settings:\n  n2:\n": dataDir,
		"settings:\r\n  # one\r\n  data_dir: '/srv/my locks/' # two\r\n  join-only: no # three\r\n# four\r\n": "/srv/my locks",
		"node-settings:\n  n1: &own {data-dir: /srv, join-only: false, no-grants-until: ''}\n  n2: *own\n":    "/srv",
	} {
		s.check(os.WriteFile("prod/cluster.yaml", []byte(head+tail), 0o600))
		s.saveRecovery(base)
	}
}

// Up to release 0.17, a recovery wrote its pause to cluster.yaml.
func TestObsoletePauseInClusterYAML(t *testing.T) {
	s := newScriptSite(t)
	plan := s.read("prod/cluster.yaml")
	config := s.read("prod/nodes/n2/holdfast.yaml")
	for _, section := range []string{"settings: {no-grants-until: %s}\n", "node-settings: {n2: {no_grants_until: %s}}\n"} {
		s.check(os.WriteFile("prod/cluster.yaml", fmt.Appendf([]byte(plan), section, "2136-01-02T03:04:05Z"), 0o600))
		for _, command := range []string{"setup prod", "recover-hosts --dir prod --lost n2,n3 --yes"} {
			s.run(78, command, `cluster.yaml.*no-grants-until is 2136.*"holdfast pause `)
		}
	}
	if s.read("prod/nodes/n2/holdfast.yaml") != config {
		t.Error("a refused setting has reached a node's file")
	}

	s.check(os.WriteFile("prod/cluster.yaml", []byte(plan+"settings: {no-grants-until: 2001-01-02T03:04:05Z}\n"), 0o600))
	s.check(s.saveRecovery(dataDir).load())
}

func TestRecoverChecksItsInputFirst(t *testing.T) {
	s := newScriptSite(t)
	for flags, want := range map[string]string{
		"--lost n2 n3":          "with commas",
		"--lost n2,n9":          `"n9": use any of n1, n2, n3\b`,
		"--reverted billing":    "unknown node",
		"--no-grants-until 10m": "RFC 3339",
		"--no-pause --no-grants-until 2036-01-02T03:04:05Z": "contradicts",
	} {
		s.run(64, "recover-hosts --dir prod "+flags, want)
	}
}

func TestInstallKeepsARecovery(t *testing.T) {
	base := t.TempDir()
	s := site{t}
	check := func(next string) error {
		return checkKeepsRecovery([]byte("data-dir: "+base+lineage), []byte("data-dir: "+base+next))
	}
	s.check(check("")) // it has never served

	s.check(os.Mkdir(base+lineage, 0o700))
	s.check(os.WriteFile(filepath.Join(base, lineage, "node.json"), []byte(`{"cluster_id": "c"}`), 0o600))
	for next, refused := range map[string]bool{
		"": true, "/": true, "/recovered-from-n2-0123456789": true, lineage: false, lineage + lineage: false, "/rebuilt": false,
	} {
		if err := check(next); (err != nil) != refused {
			t.Errorf("data-dir %q: %v", next, err)
		}
	}
}

// The fixture has /var/lib/holdfast of n1 and n3 after release 0.10 has run "recover --lost n2 --reverted n3" with one lock.
func TestReleasedRecoveryIsRecognized(t *testing.T) {
	dir := bubble.TempDir(t)
	site{t}.check(exec.Command("tar", "-xzf", "testdata/07b3dad-recovered.tar.gz", "-C", dir).Run())

	for _, id := range []string{"n1", "n3"} {
		base, l := recovery.SplitDir(filepath.Join(dir, id, "recovered-from-n1-ea89ec1c33"))
		found := examineTree(base)
		if old := found[""]; len(found) != 2 || old.Reverted != (id == "n3") || old.Locks != 1 {
			t.Errorf("%s has the directories %+v", id, found)
		}
		if d := found[l]; d.Reverted || d.Locks != 1 || d.Voters[id] != d.Incarnation || d.ClusterID == found[""].ClusterID {
			t.Errorf("%s has the recovered data %+v", id, d)
		}
	}
}

// A recovery stops a node before it pushes cluster.yaml, which may have changed since the last push.
func TestRecoveryFindsAnOpenPortBeforeItsPush(t *testing.T) {
	s := newScriptSite(t)
	const dir = "prod/nodes/n1"
	secure := s.read(dir + "/holdfast.yaml")
	open := regexp.MustCompile(`(?m)^peer-tls-.*\n`).ReplaceAllString(secure, "")
	const olderHost = "a report without the unit"
	for _, c := range []struct {
		config, unit string
		refused      bool
	}{
		{secure, "", false},
		{open, "Environment=\nEnvironmentFiles=\n", true},
		{open + "insecure: true\n", "", false},
		{open, "Environment=HOLDFAST_INSECURE=true\n", false},
		{open, "EnvironmentFiles=/etc/default/holdfast (ignore_errors=no)\n", false},
		{open, "Environment=HOLDFAST_PEER_TLS_CA=/etc/pki/ca.pem\n", false},
		{open, olderHost, false},
	} {
		s.check(os.WriteFile(dir+"/holdfast.yaml", []byte(c.config), 0o600))
		report, err := json.Marshal(hostReport{FileDecidesExposure: servecmd.FileDecidesExposure(c.unit)})
		s.check(err)
		if c.unit == olderHost {
			report = []byte("{}")
		}
		n := recovery.Node{ID: "n1"}
		site := sshSite{ctx: t.Context(), dir: "prod"}
		s.check(site.readReport(&n, append(bytes.Repeat([]byte(reportMarker+"\n"), len(comparedFiles)+1), report...)))

		got := n.Host.StartProblem
		if (got != "") != c.refused || (c.refused && !strings.HasPrefix(got, "with cluster.yaml, the peer port")) {
			t.Errorf("got %q with the unit %q and:\n%s", got, c.unit, c.config)
		}
	}
}

// For a host that is lost or new, only cluster.yaml shows how long a lost grant can last.
func TestEachNodeCountsWithItsConfiguredMaxLease(t *testing.T) {
	s := newScriptSite(t)
	s.edit("prod/cluster.yaml", `\z`, "\nnode-settings: {n2: {max-lease: 2h}, n3: {max-lease: 600}}\n")
	site := sshSite{env: cli.New(nil, nil, io.Discard, io.Discard), dir: "prod"}
	s.check(site.load())
	for i, want := range []time.Duration{24 * time.Hour, 2 * time.Hour, 10 * time.Minute} {
		if n := site.nodes[i]; n.MaxLease != want {
			t.Errorf("%s: got %v, want %v", n.ID, n.MaxLease, want)
		}
	}
}

package setupcmd

import (
	"bytes"
	"crypto/tls"
	"maps"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/certcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// site is a working directory in which prod/ has the nodes n1 to n3 and the clients billing, reports and ops.
type site struct{ *testing.T }

// onEachSite runs a test on a new directory, and on the stored one of each release. With -short, it takes only the
// directory of the last release.
func onEachSite(t *testing.T, test func(s site)) {
	if testing.Short() {
		onSites(t, lastRelease(t), test)
		return
	}
	onSites(t, "*", test)
}

// lastRelease returns the name of the last release's fixtures.
func lastRelease(t *testing.T) string {
	text, err := os.ReadFile("../../../../.ci/releases")
	if err != nil {
		t.Fatal(err)
	}
	commits := regexp.MustCompile(`(?m)^\w{7}`).FindAll(text, -1)
	return string(commits[len(commits)-1])
}

// onSites runs a test on a new directory, and on the stored ones of the releases that match a pattern.
func onSites(t *testing.T, releases string, test func(s site)) {
	pattern, _ := filepath.Abs("../../../../internal/tests/clustertest/testdata/upgrade/" + releases + "-setup.tar.gz")
	archives, _ := filepath.Glob(pattern)
	if len(archives) == 0 {
		t.Fatal("no fixture matches", pattern)
	}
	for _, archive := range append(archives, "new") {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			t.Chdir(bubble.TempDir(t))
			synctest.Test(t, func(t *testing.T) {
				// The fixtures are valid then. The clock stands still, so all certificates are issued in the same second.
				time.Sleep(time.Until(time.Date(2035, 1, 1, 0, 0, 0, 0, time.UTC)))
				s := site{t}
				if archive == "new" {
					s.setup(0, "--cluster-name prod --peers n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3 --clients billing,reports --admins ops", "")
				} else {
					s.check(exec.Command("tar", "-xzf", archive).Run())
				}
				test(s)
			})
		})
	}
}

func (s site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// run checks a command's exit code, and that its output matches a pattern.
func (s site) run(code int, line, pattern string) {
	s.Helper()
	var out bytes.Buffer
	env := cli.New(nil, nil, &out, &out)
	got := cli.Execute(s.Context(), env, cli.Assemble(env, new(cobra.Command), Commands(env)...), strings.Fields(line)).Code
	if got != code || !regexp.MustCompile(pattern).Match(out.Bytes()) {
		s.Fatalf("%s: exit code %d, want %d and %q:\n%s", line, got, code, pattern, &out)
	}
}

func (s site) setup(code int, flags, pattern string) {
	s.Helper()
	s.run(code, "setup prod "+flags, pattern)
}

func (s site) read(path string) string {
	s.Helper()
	text, err := os.ReadFile(path)
	s.check(err)
	return string(text)
}

func (s site) has(path, pattern string) {
	s.Helper()
	if text := s.read(path); !regexp.MustCompile(pattern).MatchString(text) {
		s.Fatalf("%s lacks %q:\n%s", path, pattern, text)
	}
}

func (s site) edit(path, pattern, replacement string) {
	s.Helper()
	s.has(path, pattern)
	s.check(os.WriteFile(path, []byte(regexp.MustCompile(pattern).ReplaceAllString(s.read(path), replacement)), 0o600))
}

func (s site) copyDir(from, to string) { s.check(os.CopyFS(to, os.DirFS(from))) }

// accepts checks which credentials of a client's directory the nodes' rules accept.
func (s site) accepts(dir string, wantCert, wantSecret bool) {
	s.Helper()
	rules, err := secure.ParseAccess([]byte(s.read("prod/nodes/n1/access.yaml")))
	s.check(err)
	pair, err := tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem")
	s.check(err)
	proof, err := readProof(dir + "/secret")
	s.check(err)
	name := pair.Leaf.Subject.CommonName
	cert, secret := !pair.Leaf.NotBefore.Before(rules.RevokedBefore(name)), rules.Who(proof) == name
	if cert != wantCert || secret != wantSecret {
		s.Errorf("%s: certificate accepted: %t, secret accepted: %t", dir, cert, secret)
	}
}

const ops = "prod/clients/ops"

// contents returns the files that match the patterns, by path.
func (s site) contents(patterns ...string) map[string]string {
	s.Helper()
	files := map[string]string{}
	for _, pattern := range patterns {
		paths, _ := filepath.Glob(pattern)
		if len(paths) == 0 {
			s.Fatal("no file matches", pattern)
		}
		for _, path := range paths {
			files[path] = s.read(path)
		}
	}
	return files
}

func TestReleasedDirectoryOpensWhole(t *testing.T) {
	sawRevocation := false
	onSites(t, "*", func(s site) {
		before := s.contents("prod/certs/*", "prod/*/*/*.pem", "prod/clients/*/secret",
			"prod/access.yaml", "prod/nodes/*/access.yaml")
		s.setup(0, "", "")
		for path, text := range before {
			if s.read(path) != text {
				s.Errorf("%s has changed", path)
			}
		}
		_, err := os.Stat("leaked")
		if err != nil {
			return // a new directory, or one from before settings and revocations
		}
		sawRevocation = true
		// A new node makes setup rewrite the rules and every node's settings.
		for _, flags := range []string{"", "--peers n4=10.0.0.4"} {
			s.setup(0, flags, "")
			s.accepts("leaked", false, false)
			s.accepts("prod/clients/billing", true, true)
			s.has("prod/nodes/n1/holdfast.yaml", `\nmax-lease: "1h"`)
			s.has("prod/nodes/n2/holdfast.yaml", `\nlog-level: "debug"`)
		}
		s.has("prod/nodes/n4/holdfast.yaml", `\nmax-lease: "1h"`)
	})
	if !sawRevocation {
		t.Error("no fixture has a revocation")
	}
}

func TestAbsoluteHostNames(t *testing.T) {
	t.Chdir(bubble.TempDir(t))
	s := site{t}
	hasName := func(want string) {
		t.Helper()
		names := certificates([]byte(s.read("prod/nodes/n1/" + certFile)))[0].DNSNames
		if !slices.Contains(names, want) {
			t.Errorf("the certificate is for %q, want %q", names, want)
		}
	}

	s.setup(0, "--cluster-name prod --peers n1=n1.test. --admins ops", "")
	s.setup(0, "", "")
	hasName("n1.test")
	s.has(ops+"/holdfast.env", `n1\.test\.:7420`)

	// Release 0.14 kept the final dot. Only one dot is dropped, so two yield such a certificate.
	_, err := certcmd.Issue("prod/certs", certcmd.Request{Peers: []string{"n1=localhost"}, Hosts: []string{"n1.test.."}, Life: time.Hour})
	s.check(err)
	s.setup(0, "", "")
	hasName("n1.test.")

	s.setup(0, "--reissue n1", "")
	hasName("n1.test")
}

func TestRevokeCoversEveryEarlierDirectory(t *testing.T) {
	onEachSite(t, func(s site) {
		s.copyDir("prod/clients/billing", "other")
		s.copyDir(ops, "first")
		s.setup(64, "--revoke n1", "only a new CA")
		s.setup(64, "--revoke ops,typo", "unknown client")
		s.setup(0, "--reissue ca", "secrets stay valid")
		s.setup(0, "--reissue all", "(?s)n1, n2, n3 stay valid.*billing, reports, ops stay valid")
		s.accepts("first", true, true)
		for _, earlier := range []string{"second", "third"} {
			s.copyDir(ops, earlier)
			s.setup(0, "--revoke ops", "until you install")
			s.accepts(earlier, false, false)
			s.accepts(ops, true, true)
		}
		s.accepts("first", false, false)
		s.accepts("other", true, true)
		s.setup(0, "", "^nothing has changed")

		// The next run completes one that has failed halfway.
		s.check(os.Rename("prod/certs/ca-key.pem", "safe"))
		s.setup(70, "--revoke all", "ca-key.pem")
		s.check(os.Rename("safe", "prod/certs/ca-key.pem"))
		s.setup(0, "", "")
		s.accepts("other", false, false)
		s.accepts("prod/clients/billing", true, true)
	})
}

func TestReplacedSecret(t *testing.T) {
	onEachSite(t, func(s site) {
		s.copyDir(ops, "old")
		s.check(os.Remove("prod/certs/ops.secret"))
		s.setup(0, "", "its certificate stays valid")
		s.accepts("old", true, false)
		s.accepts(ops, true, true)

		s.copyDir(ops, "listed")
		s.edit("prod/certs/ops.secret", "hf_", "other") // as an earlier release left it after a deletion
		s.setup(0, "", "another one stays valid")
		s.check(os.Remove("prod/certs/ops.secret"))
		s.setup(0, "", "its older secrets")
		s.setup(0, "--revoke ops", "")
		s.accepts("listed", false, false)
		s.accepts(ops, true, true)
	})
}

func TestReusedNameGetsNewCredentials(t *testing.T) {
	onEachSite(t, func(s site) {
		for _, between := range []string{"nothing", "run", "deletion"} {
			s.copyDir(ops, between)
			s.edit("prod/cluster.yaml", ` *- ops\n`, "")
			s.edit("prod/access.yaml", `  ops:\n(    .*\n)+`, "")
			switch between {
			case "run":
				s.setup(0, "", "revoked the credentials of ops")
				s.accepts(between, false, false)
				s.setup(0, "", "^nothing has changed")
			case "deletion":
				s.check(exec.Command("sh", "-c", "rm -r prod/*/ops*").Run())
			}
			s.setup(0, "--admins ops", "")
			s.accepts(between, false, false)
			s.accepts(ops, true, true)
		}
		s.edit("prod/cluster.yaml", ` *- ops\n`, "")
		s.setup(0, "", "stay valid until you delete it")
	})
}

func TestEditsSurviveANewAddress(t *testing.T) {
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	onEachSite(t, func(s site) {
		rules, key := s.read("prod/access.yaml"), s.read("prod/nodes/n1/key.pem")
		s.copyDir("prod/nodes/n1", "etc")
		s.edit("prod/nodes/n3/holdfast.yaml", "# http-addr", "http-addr")
		s.edit("etc/holdfast.yaml", "# http-addr", "http-addr")
		s.edit("etc/holdfast.yaml", " /etc/holdfast/", " "+os.Getenv("PWD")+"/etc/")
		s.edit("prod/nodes/n3/holdfast.yaml", "/var/lib", "/mnt")
		s.setup(0, "--peers n3=10.0.0.8 --reissue n3", "set data-dir, http-addr in cluster.yaml")
		s.has("prod/nodes/n3/holdfast.yaml", `(?s)/mnt.*n3=10.0.0.8.*\nhttp-addr.*10.0.0.8:7423`)
		s.run(0, "install prod/nodes/n1 --to etc --user "+me.Username, "installed n1")
		s.has("etc/holdfast.yaml", `(?s)n3=10.0.0.8.*\nhttp-addr`)
		if s.read("etc/access.yaml") != rules || s.read("etc/key.pem") != key {
			s.Error("the rules or the key have changed")
		}
	})
}

func TestAddedVariablesAreExported(t *testing.T) {
	// Every variable of the lock commands and the operator commands.
	env, cmd := cli.New(nil, nil, nil, nil), new(cobra.Command)
	connect.ClientFlags(env, cmd)
	connect.AdminFlags(env, new(cobra.Command))
	var names []string
	for _, table := range slices.Concat(slices.Collect(maps.Values(env.Tables()))...) {
		for _, row := range table.Rows() {
			if !table.Local() {
				names = append(names, row.Env())
			}
		}
	}

	onEachSite(t, func(s site) {
		const path = ops + "/holdfast.env"
		if missing(ops + "/" + basesFile) {
			s.setup(0, "", "") // an edit in so old a directory cannot be merged
		}
		s.edit(path, `\z`, "MINE=added\nexport EXPORTED=added\n")
		s.setup(0, "", "does not export MINE;")
		s.edit(path, `(?m)^FOR_SHELLS= export`, "$0 MINE")
		s.setup(0, "", `kept your edits of \S+\nnothing has changed`)

		all := append([]string{"MINE", "EXPORTED"}, names...)
		s.edit(path, `\z`, strings.Join(all, "=added\n")+"=added\n")
		out, _ := exec.Command("env", "-i", "sh", "-c", ". "+path+"; env").CombinedOutput()
		for _, name := range all {
			if !strings.Contains(string(out), name+"=added\n") {
				s.Errorf("%s is not exported:\n%s", name, out)
			}
		}
	})
}

func TestEditedPeersAreNotOverwritten(t *testing.T) {
	onEachSite(t, func(s site) {
		s.edit("prod/nodes/n1/holdfast.yaml", "n2=10.0.0.2", "n2=private")
		s.setup(78, "--peers n4=10.0.0.4", "kept your")
		s.setup(78, "", "kept your")
		s.has("prod/nodes/n1/holdfast.yaml", "n2=private")
	})
}

package setupcmd

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

func TestInstallChecksBeforeItWrites(t *testing.T) {
	s := newScriptSite(t)
	install := fmt.Sprint("install prod/nodes/n1 --to etc --user ", os.Getuid())
	plain := s.read("prod/cluster.yaml")
	configure := func(settings, flags string) {
		s.check(os.WriteFile("prod/cluster.yaml", []byte(plain+"settings: {"+settings+"}\n"), 0o600))
		s.setup(0, flags, "")
	}

	configure("client-tls-ca: /absent/ca.pem", "")
	s.run(78, install, "nothing was installed.*/absent/ca.pem")
	s.check(os.Remove("etc")) // fails unless it is empty

	// The new files count by any path, and a warning comes before they are written.
	s.check(os.Symlink("etc", "link"))
	configure("client-tls-ca: link/ca.pem, client-addr: 127.0.0.1", "")
	s.run(0, install, "^holdfast: warning: .*clients cannot reach it.*\nwrote ")

	s.edit("etc/holdfast.yaml", `\z`, "http-addr: 0.0.0.0:9000\n")
	before := s.contents("etc/*")
	for settings, problem := range map[string]string{
		"client-tls-ca: /absent/ca.pem":       "/absent/ca.pem",
		"access-file: /absent/rules":          "/absent/rules",
		"peer-tls-key: prod/nodes/n2/key.pem": "does not match",
		"admin-addr: '0.0.0.0:9000'":          "same port", // only together with the host's edit
	} {
		configure(settings, "--reissue n1")
		s.run(78, install, "nothing was installed.*"+problem)
		if !maps.Equal(before, s.contents("etc/*")) {
			t.Fatalf("%s: the installed files have changed", settings)
		}
	}

	// A mistake that the host already has does not hold up a revocation.
	s.edit("etc/holdfast.yaml", `\z`, "max-laese: 1h\n")
	configure("", "--revoke billing")
	s.run(78, install, "installed n1, but it cannot start.*max-laese")
	s.has("etc/access.yaml", "\n"+revokedSection)
}

// withoutMark saves a file of ASCII text as UTF-16 without a byte order mark.
func (s site) withoutMark(path string) { s.edit(path, `(?s).`, "${0}\x00") }

// The certificate is written before holdfast.env, and the key after it.
func TestUnreadableFileStopsTheWholeUpdate(t *testing.T) {
	for name, from := range map[string]string{"n1": "prod/nodes/n1", "billing": "prod/clients/billing"} {
		t.Run(name, func(t *testing.T) {
			s := newScriptSite(t)
			install := fmt.Sprint("install ", from, " --to etc --user ", os.Getuid())
			s.run(0, install, "installed "+name)
			s.withoutMark("etc/holdfast.env")
			before := s.contents("etc/*")

			s.setup(0, "--reissue "+name, "")
			s.run(78, install, "etc/holdfast.env has zero bytes.*save it as UTF-8")
			if !maps.Equal(before, s.contents("etc/*")) {
				t.Error("the installed files have changed")
			}

			s.withoutMark(from + "/holdfast.env")
			before = s.contents(from + "/*")
			s.setup(78, "--reissue "+name, "holdfast.env has zero bytes.*save it as UTF-8")
			if !maps.Equal(before, s.contents(from+"/*")) {
				t.Error("the files in the setup directory have changed")
			}
		})
	}
}

// Without the earlier names, setup could miss a removal and leave credentials valid.
func TestUnreadableNamesAreNotReplaced(t *testing.T) {
	s := newScriptSite(t)
	s.withoutMark("prod/" + namesFile)
	s.setup(78, "", "save it as UTF-8")
}

// An operator who gave up on a configuration of their own needs the new version to replace it.
func TestFirstInstallOverABrokenConfiguration(t *testing.T) {
	s := newScriptSite(t)
	s.check(os.Mkdir("etc", 0o755))
	s.check(os.WriteFile("etc/holdfast.yaml", []byte("node-id: n1\naccess-file: /absent/rules\n"), 0o644))
	install := fmt.Sprint("install prod/nodes/n1 --to etc --user ", os.Getuid())
	s.run(78, install, "move it over yours")
	s.check(os.Rename("etc/holdfast.yaml"+pendingSuffix, "etc/holdfast.yaml"))
	s.run(0, install, "installed n1")
}

// keyCopyWatcher is an output that records the temporary copies of the key at the time of each write.
type keyCopyWatcher struct {
	writes int
	copies []string
}

func (w *keyCopyWatcher) Write(text []byte) (int, error) {
	copies, err := filepath.Glob("etc/*/" + keyFile)
	w.copies = append(w.copies, copies...)
	w.writes++
	return len(text), err
}

// Once ssh is gone, any output ends the process with SIGPIPE, and nothing is cleaned up.
func TestInstallPrintsNothingWhileTheKeyIsStaged(t *testing.T) {
	s := newScriptSite(t)
	s.edit("prod/nodes/n1/holdfast.yaml", "0.0.0.0:7420", "127.0.0.1:7420")
	var stderr keyCopyWatcher
	env := cli.New(nil, nil, io.Discard, &stderr)
	s.check(install(t.Context(), env, "prod/nodes/n1", "etc", fmt.Sprint(os.Getuid()), false))
	if stderr.writes == 0 || len(stderr.copies) > 0 {
		t.Errorf("got %d warnings beside the copies %q, want a warning and no copy", stderr.writes, stderr.copies)
	}
}

// Root's first installation of a client warns, unless it names the owner.
func TestInstallWarnsOfAGuessedOwner(t *testing.T) {
	s := newScriptSite(t)
	self := fmt.Sprint(os.Getuid())
	for _, c := range []struct {
		from, to, owner, sudoUser string
		guess                     string // the owner in root's warning, if there is one
	}{
		{"prod/clients/billing", "first", "", "", "root"},
		{"prod/clients/billing", "first", "", "", ""}, // an update keeps the owner
		{"prod/clients/billing", "sudo", "", "admin", "admin"},
		{"prod/clients/billing", "named", self, "", ""},
		{"prod/clients/billing", "named", "", "", ""},
		{"prod/nodes/n1", "node", self, "", ""},
	} {
		var stderr strings.Builder
		env := cli.New([]string{"SUDO_USER=" + c.sudoUser, "SUDO_UID=" + self, "SUDO_GID=0"}, nil, io.Discard, &stderr)
		s.check(install(t.Context(), env, c.from, c.to, c.owner, false))

		want := c.guess != "" && os.Geteuid() == 0
		warned := strings.Contains(stderr.String(), "--user NAME")
		if warned != want || (warned && !strings.Contains(stderr.String(), "belongs to "+c.guess+";")) {
			t.Errorf("%+v: got %q", c, stderr.String())
		}
	}
}

func TestLookupOwner(t *testing.T) {
	s := newScriptSite(t)
	const getent = `case $3 in from-ldap | 5001) echo 'from-ldap:*:5001:600::/:' ;; *) exit 2 ;; esac`
	s.check(os.WriteFile("bin/getent", []byte(toolHeader+getent), 0o755))
	env := cli.New([]string{"SUDO_USER=from-sudo", "SUDO_UID=5002", "SUDO_GID=601"}, nil, nil, nil)
	for name, want := range map[string]string{
		"root": "0:0", "from-ldap": "5001:600", "5001": "5001:600", "from-sudo": "5002:601", "65532": "65532:-1",
		"mistyped": "error", "-1": "error", "4294967295": "error", "4294967296": "error",
	} {
		uid, gid, err := lookupOwner(env, name)
		got := fmt.Sprintf("%d:%d", uid, gid)
		if err != nil {
			got = "error"
		}
		if got != want {
			t.Errorf("%s: got %s (%v), want %s", name, got, err, want)
		}
	}
}

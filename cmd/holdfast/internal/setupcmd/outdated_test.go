package setupcmd

import (
	"fmt"
	"maps"
	"os"
	"os/user"
	"regexp"
	"testing"
	"time"
)

func (s site) install(code int, args, pattern string) {
	s.Helper()
	me, err := user.Current()
	s.check(err)
	s.run(code, "install "+args+" --user "+me.Username, pattern)
}

func TestOlderCopyCannotUndoARevocation(t *testing.T) {
	onEachSite(t, func(s site) {
		// The first copy lacks the entry, and the second has an earlier time in it.
		for _, older := range []string{"first", "second"} {
			s.copyDir("prod", older)
			s.setup(0, "--revoke ops", "")
			s.install(0, "prod/nodes/n1 --to node", "^wrote")
			s.install(0, ops+" --to client", "^wrote")
			before := s.contents("node/*", "client/*")
			s.install(78, older+"/nodes/n1 --to node", `lacks "ops: 2034-`) // as its own release wrote it
			s.run(0, "setup "+older+" --clients new --reissue n1", "")
			s.install(78, older+"/nodes/n1 --to node", "repeat your change in the current copy")
			s.install(78, older+"/clients/ops --to client", "--revoke ops")
			if !maps.Equal(before, s.contents("node/*", "client/*")) {
				s.Error("a refused directory has changed the host")
			}
		}

		// The remedy for a lost copy.
		const entry = `ops: 2034-.*`
		s.check(os.RemoveAll("prod"))
		s.copyDir("second", "prod")
		time.Sleep(time.Minute)
		s.setup(0, "--reissue all", "") // a renewal keeps the leaked secret
		s.install(78, "prod/nodes/n1 --to node", "with --revoke for each")
		s.edit("prod/access.yaml", entry, regexp.MustCompile(entry).FindString(s.read("node/access.yaml")))
		s.setup(0, "--revoke ops", "")
		s.install(0, "prod/nodes/n1 --to node", "^wrote")
		s.install(0, ops+" --to client", "^wrote")
		s.accepts("second/clients/ops", false, false)

		s.install(0, "second/nodes/n1 --to node --allow-revoked", "(?s)warning: .*work again.*installed n1")

		// A revocation that was made on the host is an edit, and stays.
		s.edit("node/access.yaml", entry, "ops: 2035-01-01")
		s.install(0, "second/nodes/n1 --to node", "kept your edits")
		s.install(78, "prod/nodes/n1 --to node", "(?s)work again.*setup-new")
	})
}

func TestOtherStepsBackGetAWarning(t *testing.T) {
	onEachSite(t, func(s site) {
		change := func(flags string) {
			time.Sleep(time.Minute)
			s.setup(0, flags, "")
			s.install(0, "prod/nodes/n1 --to node", "^wrote")
		}
		change("")
		change("--reissue ca")
		change("--reissue all")
		s.copyDir("prod/nodes/n1", "older")
		s.check(os.Remove("prod/certs/old-ca.pem"))
		change("--reissue n1 --clients new")
		s.install(0, "older --to node", `older certificate.*\n.*older CA.*\n.*all access from "new"`)
	})
}

func TestSecretsChangedWithoutARevocationGetAWarning(t *testing.T) {
	onEachSite(t, func(s site) {
		const warning = `^[^\n]*warning: this directory changes the secrets of "ops".*\nwrote`
		installBoth := func(dir, pattern string) {
			s.install(0, dir+"/nodes/n1 --to node", pattern)
			s.install(0, dir+"/clients/ops --to client", pattern)
		}
		s.setup(0, "", "")
		installBoth("prod", "^wrote")
		s.copyDir("prod", "older")
		s.check(os.Remove(keyStore("prod/certs").secretPath("ops")))
		s.setup(0, "", "ops has a new secret")
		for _, dir := range []string{"prod", "older", "prod"} {
			installBoth(dir, warning)
		}
		installBoth("prod", "^installed")

		// A copy from the middle of a rotation brings the old secret back, and drops none.
		old, err := readProof("older/clients/ops/secret")
		s.check(err)
		current, err := readProof(ops + "/secret")
		s.check(err)
		s.copyDir("prod/nodes/n1", "both")
		s.edit("both/access.yaml", current.String(), current.String()+`", "`+old.String())
		s.install(0, "both --to node", warning)
		s.edit("both/access.yaml", current.String()+`", "`+old.String(), old.String()+`", "`+current.String())
		s.install(0, "both --to node", "^wrote")          // the order of the secrets means nothing
		s.install(0, "older/nodes/n1 --to node", warning) // drops the new one, and adds none

		s.setup(0, "--revoke ops --clients new", "")
		installBoth("prod", "^wrote")
	})
}

func TestComparisonBeforeARecovery(t *testing.T) {
	onEachSite(t, func(s site) {
		compare := func(dir, pattern string) {
			s.Helper()
			installed := map[string][]byte{}
			for _, name := range comparedFiles {
				installed[name] = []byte(s.read("node/" + name))
			}
			next, err := readSource(dir)
			s.check(err)
			if got := fmt.Sprint(next.compare(installed)); !regexp.MustCompile(pattern).MatchString(got) {
				s.Errorf("%s: got %s, want %s", dir, got, pattern)
			}
		}
		const current, harmless = "prod/nodes/n1", `false \[\] \[\] false`
		s.setup(0, "", "")
		s.install(0, current+" --to node", "")
		for _, c := range []struct{ flags, older string }{
			{"--reissue n1", harmless},
			{"--reissue ca", "lacks the newest CA"},
			{"--clients new", `false \[takes all access from "new"\] \[\] true`},
			{"--revoke ops", "^{true"},
		} {
			s.check(os.RemoveAll("older"))
			s.copyDir(current, "older")
			time.Sleep(time.Minute)
			s.setup(0, c.flags, "")
			compare(current, `false \[\] \[\]`) // a change that was not pushed yet
			s.install(0, current+" --to node", "")
			compare(current, harmless)
			compare("older", c.older)
		}

		s.check(os.Remove(keyStore("prod/certs").secretPath("ops")))
		s.setup(0, "", "ops has a new secret")
		compare(current, `false \[\] \[changes the secrets of "ops"`)

		s.edit("node/access.yaml", "new:", "local:")
		compare(current, `false \[\] \[\] true`) // a push keeps an edited file, but a new host would differ
	})
}

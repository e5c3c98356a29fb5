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
		s.copyDir("prod/nodes/n1", "older")
		change("--reissue ca")
		change("--reissue n1 --clients new")
		s.install(0, "older --to node", `older certificate.*\n.*newest CA.*\n.*all access from "new"`)
	})
}

// The clock stands still, so the dates cannot tell the CAs apart.
func TestOlderCopyCannotBringACABack(t *testing.T) {
	onEachSite(t, func(s site) {
		installBoth := func(code int, dir, flags, pattern string) {
			s.Helper()
			s.install(code, dir+"/nodes/n1 --to node"+flags, pattern)
			s.install(code, dir+"/clients/ops --to client"+flags, pattern)
		}
		step := func(flags, copyName string) {
			s.setup(0, flags, "")
			installBoth(0, "prod", "", "^wrote")
			installBoth(0, "prod", "", "^installed")
			s.copyDir("prod", copyName)
		}
		step("", "before")
		s.setup(0, "--reissue ca", "") // a repeated step, whose CA no host has seen
		step("--reissue ca", "begun")
		step("--reissue all", "reissued")
		s.check(os.Remove("prod/certs/old-ca.pem"))
		step("", "done")

		files := s.contents("node/*", "client/*")
		installBoth(78, "before", "", "use the current copy")
		installBoth(78, "begun", "", "use the current copy")
		installBoth(78, "reissued", "", "CA that has been replaced.*current copy")
		s.copyDir("reissued", "forked")
		s.run(0, "setup forked --reissue ca", "")
		installBoth(78, "forked", "", "CA that has been replaced")
		if !maps.Equal(files, s.contents("node/*", "client/*")) {
			s.Error("a refused directory has changed the host")
		}

		// An edited file is kept, but that excuses no other.
		s.edit("node/access.yaml", `\z`, "# mine\n")
		s.install(78, "reissued/nodes/n1 --to node", "nothing was installed")

		installBoth(0, "reissued", " --allow-revoked", "(?s)warning: .*has been replaced.*installed")
		installBoth(0, "prod", "", "wrote.* ca.pem")

		// The remedy for a lost copy.
		s.check(os.Remove("reissued/certs/old-ca.pem"))
		s.run(0, "setup reissued --reissue all", "")
		installBoth(0, "reissued", "", "installed")
	})
}

// An expired certificate has no issuer to check.
func TestExpiredCopyCannotBringACABack(t *testing.T) {
	onEachSite(t, func(s site) {
		s.setup(0, "--reissue ops --life 1d", "")
		s.copyDir(ops, "older")
		time.Sleep(48 * time.Hour)
		s.setup(0, "--reissue ca", "")
		s.check(os.Remove("prod/certs/old-ca.pem"))
		s.setup(0, "--reissue all", "")
		s.install(0, ops+" --to client", "")
		s.install(78, "older --to client", "CA that has been replaced")
	})
}

func TestOlderCopyKeepsJoinOnly(t *testing.T) {
	onEachSite(t, func(s site) {
		const config = "node/" + configFile
		s.setup(0, "", "")
		for dir, value := range map[string]string{"on": "yes", "off": "false"} {
			s.copyDir("prod/nodes/n1", dir)
			s.edit(dir+"/"+configFile, `\z`, "join_only: "+value+"\n")
		}
		expect := func(dir, want string) {
			s.Helper()
			s.install(0, dir+" --to node", "^(wrote|installed)") // without a remark on edits
			if got := parseAssignments(s.read(config)).get("join-only").value(); got != want {
				s.Fatalf("after %s: join-only is %q, want %q", dir, got, want)
			}
		}
		const unset = "prod/nodes/n1"
		expect(unset, "")
		expect("on", "yes")
		expect(unset, "true")
		expect("off", "false")
		expect(unset, "")

		// The line of cluster.sh, with and without a push before the override.
		for _, pushes := range []int{0, 2} {
			s.edit(config, `\z`, "\n"+joinOnlyLine)
			for range pushes {
				expect(unset, "true")
			}
			expect("off", "false")
			expect(unset, "")
		}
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

		s.setup(0, "--reissue all", "")
		s.copyDir(current, "bothCAs")
		s.check(os.Remove("prod/certs/old-ca.pem"))
		s.setup(0, "", "")
		compare(current, harmless)
		s.install(0, current+" --to node", "")
		compare("bothCAs", "^{true")

		s.check(os.Remove(keyStore("prod/certs").secretPath("ops")))
		s.setup(0, "", "ops has a new secret")
		compare(current, `false \[\] \[changes the secrets of "ops"`)

		s.edit("node/access.yaml", "new:", "local:")
		compare(current, `false \[\] \[\] true`) // a push keeps an edited file, but a new host would differ
	})
}

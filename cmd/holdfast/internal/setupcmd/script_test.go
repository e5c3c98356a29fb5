package setupcmd

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

const script = "prod/" + scriptFile

// toolHeader defines log, which records a call, and exits with $CODE if it matches the pattern in $FAIL.
const toolHeader = `#!/bin/sh -e
log() {
	echo "$*" >>"$SITE/calls"
	case $* in ${FAIL:-}) exit "${CODE:-1}" ;; esac
}
`

// scriptTools stand in for the programs that the script calls, here and on the hosts. TestSecuredSetup runs the script
// with OpenSSH and real nodes.
var scriptTools = map[string]string{
	"ssh": `if [ "$1" = -G ]; then echo "${SSH_CONFIG-connecttimeout none}"; exit; fi
case $* in *'sudo cat'*) exit ;; esac # it looks for join-only, which has its own test
while [ "$1" != -- ]; do [ -z "${SSH_CONFIG-}" ] || log "$1"; shift; done
shift; log ssh "$1"; export HOST="$1"; shift
[ "$(printf %s "$*" | wc -l)" -eq 0 ] # as with csh for a login shell
cd "$SITE/host"; TMPDIR="$PWD/${HOST_TMP:-my tmp}" exec sh -c "$*"`,
	"id":        `echo "${HOST_UID:-0}"`,
	"sudo":      `log sudo; PATH=${SECURE_PATH:-$PATH}; exec "$@"`,
	"systemctl": `[ "$1" = is-active ] || log systemctl "$@"`,
	"cat":       `[ "$1" != /etc/holdfast/holdfast.yaml ] || set -- "$SITE/installed.yaml"; command -p cat "$@"`,
	"sleep":     ``,
	"seq":       `[ -n "${DELAY-}" ] || set -- 3; command -p seq "$@"`, // a node that stays unready needs few attempts
	"holdfast": `case $1 in
install)
	[ -z "$(find "$2/.." -prune ! -perm 700)" ] # other users of the host must not reach the copy
	[ -f "$2/key.pem" ]
	shift 2; log install "$@" ;;
version) echo "  \"version\": \"${INSTALLED-v1}\"," ;;
serve) [ "$HOST" != "${BROKEN-}" ] || exit "$CODE" ;;
status)
	case $* in *json) echo '    "version": "v1",'; exit ;; esac
	log status "$3" "$5" "${HOLDFAST_SECRET_FILE-}${9%/*}"
	case $9 in old/*) exit "${OLD:-77}" ;; esac ;;
drill)
	log drill; echo "${HOLDFAST_SECRET_FILE-}$*"
	echo >>"$EDIT"
	while [ "$1" != --stop-cmd ]; do shift; done
	sh -c "$(echo "$2 && $4" | sed 's/{node}/n2/g; s/{signal}/KILL/')" ;;
healthcheck)
	log "$@"
	if [ -n "${DELAY-}" ] && [ "$(wc -l <"$SITE/calls")" -lt "$DELAY" ]; then echo "100% delayed" >&2; exit 1; fi
	[ "$HOST" != "${UNREADY-}" ] ;;
esac`,
}

// newScriptSite has nodes with an IPv4 address, an IPv6 address and another port, and hosts for the client billing.
// The cluster has formed.
func newScriptSite(t *testing.T) site {
	dir := bubble.TempDir(t)
	t.Chdir(dir)
	t.Setenv("SITE", dir)
	t.Setenv("PATH", filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	s := site{t}
	s.check(os.MkdirAll("host/my tmp/mine", 0o755))
	s.check(os.Mkdir("bin", 0o755))
	for name, text := range scriptTools {
		s.check(os.WriteFile("bin/"+name, []byte(toolHeader+text+"\n"), 0o755))
	}
	s.setup(0, "--cluster-name prod --peers n1=10.0.0.1,n2=[fd00::2],n3=c.test:8421 --clients billing,reports", script+" start")
	s.check(os.WriteFile("prod/formed", nil, 0o600))
	s.check(os.WriteFile("prod/client-hosts", []byte("# ours\r\nbilling  app@web1 # first\r\n\r\nbilling web2"), 0o600))
	return s
}

// shell checks a command line's exit code, that its output matches a pattern, and the calls that it makes. Those are
// separated by commas, and a repeated call counts once. The host must be left with its own files and no others.
func (s site) shell(code int, line, pattern, wantCalls string) {
	s.Helper()
	s.check(os.WriteFile("calls", nil, 0o600))
	cmd := exec.Command("sh", "-c", line)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a tool may signal its process group, as Ctrl-C does
	out, _ := cmd.CombinedOutput()
	calls := strings.Join(slices.Compact(strings.Split(strings.TrimSpace(s.read("calls")), "\n")), ", ")
	if got := cmd.ProcessState.ExitCode(); got != code || calls != wantCalls || !regexp.MustCompile(pattern).Match(out) {
		s.Errorf("%s: got exit code %d and calls %q,\nwant %d, %q and %q:\n%s", line, got, calls, code, wantCalls, pattern, out)
	}
	if left, _ := filepath.Glob("host/*/*"); len(left) != 1 || missing("host/my tmp/mine") {
		s.Errorf("%s: the host has %q", line, left)
	}
}

// The drill's commands must work from any path, and after an edit of the sources.
func TestScriptDrill(t *testing.T) {
	s := newScriptSite(t)
	s.shell(0, `mv prod "it's p"; EDIT="it's p/cluster.yaml" HOLDFAST_SECRET_FILE=other "it's p/cluster.sh" drill --rounds 2`,
		`^drill --production .* prod --nodes n1=10.0.0.1:7420,n2=\[fd00::2\]:7420,n3=c.test:8420 .*,c.test:8422 .* --rounds 2\n$`,
		"ssh 10.0.0.1, ssh fd00::2, ssh c.test, drill, "+
			"ssh fd00::2, systemctl kill -s KILL holdfast, ssh fd00::2, systemctl start holdfast")
}

func TestScriptFindsTheProgramOutsideSecurePath(t *testing.T) {
	s := newScriptSite(t)
	s.check(os.MkdirAll("usr/local/bin", 0o755))
	s.check(os.Rename("bin/holdfast", "usr/local/bin/holdfast"))
	s.shell(0, `ln -s "$(command -v find)" bin; HOST_UID=5 SECURE_PATH=$SITE/bin PATH=$SITE/usr/local/bin:$PATH `+script+" push n1",
		"", "ssh 10.0.0.1, sudo, install")
}

func TestScriptComparesSettings(t *testing.T) {
	s := newScriptSite(t)
	const calls = "status prod 10.0.0.1:7422 prod/nodes/n1, ssh 10.0.0.1"
	s.shell(0, "FAIL='ssh*' CODE=255 "+script+" check n1", "not compared", calls)

	current := s.read("prod/nodes/n1/holdfast.yaml") + joinOnlyLine
	for installed, want := range map[string]string{
		strings.NewReplacer(`"`, "'", "\n", " # mine\r\n").Replace(current): "and rules\n$",
		strings.Replace(current, "/var/lib", "/srv", 1):                     "not pushed.*: data-dir;",
		strings.Replace(current, "peers", "#", 1) + "max-lease: 1h":         "not pushed.*: max-lease peers;",
	} {
		s.check(os.WriteFile("installed.yaml", []byte(installed), 0o600))
		s.shell(0, script+" check n1", want, calls)
	}
}

func TestScriptRemembersClientHosts(t *testing.T) {
	s := newScriptSite(t)
	s.shell(1, "FAIL=install "+script+" push reports --host typo", "", "ssh typo, install")
	s.shell(0, script+" push reports --host web3 --user app", "added", "ssh web3, install --user app")
	s.shell(0, script+" push reports --host web3", "web3\n$", "ssh web3, install")
	s.shell(0, script+" push reports", "", "ssh web3, install")
	s.has("prod/client-hosts", "\nbilling web2\nreports web3\n$")

	s.edit("prod/cluster.yaml", ` *- reports\n`, "")
	s.setup(0, "", "")
	s.shell(78, script+" push", "lists reports, which is not a client", "")
	s.edit("prod/client-hosts", "reports web3", "billing web3 web4")
	s.shell(78, script+" push", "one line", "")
}

func TestReleasedScriptIsReplacedAndKeepsItsHosts(t *testing.T) {
	archive, _ := filepath.Abs("../../../../internal/tests/clustertest/testdata/upgrade/54905bb-setup.tar.gz")
	s := newScriptSite(t)
	s.check(exec.Command("tar", "-xzf", archive, script, "prod/client-hosts").Run())
	s.setup(0, "", "")
	s.shell(0, script+" push billing", "", "ssh app@web1, install")
}

func TestScriptReadsClientHostsFromAnyEditor(t *testing.T) {
	s := newScriptSite(t)
	for _, text := range []string{
		"\ufeffbilling web1\r\nbilling web2\r\n",
		"\ufeff# ours\nbilling web1\n\ufeffbilling web2\n",
		"billing web1\rbilling web2\r",
	} {
		s.check(os.WriteFile("prod/client-hosts", []byte(text), 0o600))
		s.shell(0, script+" push billing", "", "ssh web1, install, ssh web2, install")
	}

	s.check(os.WriteFile("prod/client-hosts", []byte("\xff\xfeb\x00i\x00"), 0o600))
	s.shell(78, script+" push", "saved as UTF-8", "")
}

func TestScriptFindsItsDirectory(t *testing.T) {
	s := newScriptSite(t)
	const calls = "ssh 10.0.0.1, install"
	s.shell(0, `mv prod "it's moved"; cd host; "../it's moved/cluster.sh" push n1`, "", calls)
	s.shell(0, `cd "it's moved"; sh cluster.sh push n1`, "", calls)
	s.shell(0, `ln -s "../it's moved/cluster.sh" bin/prod; prod push n1`, "", calls)
	s.shell(78, `cp bin/prod alone; ./alone push n1`, "keep this script in the directory", "")
	s.shell(78, `rm -r "it's moved/nodes/n1"; prod push n1`, "missing or incomplete", "")
}

func TestScriptRefusesChangedSources(t *testing.T) {
	s := newScriptSite(t)
	for _, source := range []string{"prod/cluster.yaml", "prod/access.yaml"} {
		s.edit(source, `\n`, "\r\n")
		s.shell(78, script+" start", `run "holdfast setup prod"`, "")
		s.setup(0, "", "wrote "+script)
		s.shell(0, script+" push n1", "", "ssh 10.0.0.1, install")
	}

	// The script that is kept for its edits must not send a key to a node's former host.
	s.edit(script, `\z`, "# mine\n")
	s.setup(0, "--peers n1=10.0.0.8 --reissue n1", "(?s)kept your.*"+script+pendingSuffix+" push")
	s.shell(78, script+" push n1", "has changed", "")
	s.shell(0, script+pendingSuffix+" push n1", "", "ssh 10.0.0.8, install")
}

func TestSetupReplacesOnlyItsOwnScript(t *testing.T) {
	onEachSite(t, func(s site) {
		s.setup(0, "", "")
		s.has(script, `\nn3 10.0.0.3 10.0.0.3:7422 10.0.0.3:7420\n`)
		s.setup(0, "", "^nothing has changed")
		generated := s.read(script)

		// Another release's script, and one that a copy has given other line endings or another mode.
		otherRelease := addChecksum("#!/bin/sh" + checksumPlaceholder)
		for _, text := range []string{otherRelease, strings.ReplaceAll(generated, "\n", "\r\n"), generated} {
			s.check(os.WriteFile(script, []byte(text), 0))
			s.check(os.Chmod(script, 0o600))
			s.setup(0, "", "^holdfast: wrote "+script+".*\nnothing else has changed")
			if s.read(script) != generated {
				s.Errorf("%.40q was not replaced", text)
			}
		}

		for _, mine := range []string{generated + "# mine\n", "push() { :; }\n", ""} {
			s.check(os.WriteFile(script, []byte(mine), 0))
			s.setup(0, "", "kept your "+script)
			if s.read(script) != mine || s.read(script+pendingSuffix) != generated {
				s.Errorf("%.40q was replaced, or the new script is not beside it", mine)
			}
		}
		s.check(os.Remove(script))
		s.check(os.Mkdir(script, 0o700))
		s.setup(0, "", "kept your "+script)

		s.check(os.Remove(script))
		s.check(os.WriteFile("other", []byte(generated), 0o700))
		s.check(os.Symlink("../other", script))
		s.setup(0, "--clients more", "kept your "+script)
		if s.read("other") != generated {
			s.Error("the target of a link has changed")
		}

		for range 2 { // with and without a pending version
			s.check(os.Remove(script))
			s.setup(0, "", "^holdfast: wrote "+script)
			if !missing(script + pendingSuffix) {
				s.Error("the pending version is left")
			}
		}
	})
}

func TestCksum(t *testing.T) {
	for _, size := range []int{0, 1, 255, 256, 70000} {
		data := bytes.Repeat([]byte("\xffa\n"), size)[:size]
		cmd := exec.Command("cksum")
		cmd.Stdin = bytes.NewReader(data)
		want, err := cmd.Output()
		if got := cksum(data) + "\n"; err != nil || got != string(want) {
			t.Errorf("%d bytes: got %q, want %q (error: %v)", size, got, want, err)
		}
	}
}

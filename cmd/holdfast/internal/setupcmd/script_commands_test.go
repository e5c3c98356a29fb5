//go:build integration

package setupcmd

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestScriptCommands(t *testing.T) {
	const (
		n1, n2, n3 = "ssh 10.0.0.1, ", "ssh fd00::2, ", "ssh c.test, "
		billing    = "ssh app@web1, install, ssh web2, install"
		enable     = "systemctl enable --now holdfast"
		restart    = "systemctl restart holdfast, "
		ready      = "healthcheck --ready"
		probe      = "healthcheck --ready, "
		probeAll   = n1 + probe + n2 + probe + n3 + probe
		ask1       = "status prod 10.0.0.1:7422 "
		ask2       = "status prod [fd00::2]:7422 "
		ask3       = "status prod c.test:8422 "
		check1     = ask1 + "prod/nodes/n1"
		check2     = ask2 + "prod/nodes/n2"
		check3     = ask3 + "prod/nodes/n3"
	)
	s := newScriptSite(t)
	s.copyDir("prod/clients/billing", "old")
	for _, c := range []struct {
		env, args     string
		code          int
		output, calls string
	}{
		{"", "push", 0, "no host for them: reports\n$", n1 + "install, " + n2 + "install, " + n3 + "install, " + billing},
		{"", "push billing n2", 0, "", billing + ", " + n2 + "install"},
		{"HOST_UID=5", "start n1", 0, "", n1 + "sudo, install, " + n1 + "sudo, " + enable},
		{"", `push --allow-revoked n1 --user="it's \$(a) *"`, 0, "", n1 + "install --allow-revoked --user it's $(a) *"},
		{"", "restart n3 n1", 0, "", probeAll + n3 + restart + n3 + probe + probeAll + n1 + restart + n1 + ready},
		{"DELAY=130", "restart n1", 0, "n1\n(100% delayed\n){4}n1 is ready", probeAll + n1 + restart + n1 + ready},
		{"HOLDFAST_SECRET_FILE=other", "check", 0, "", check1 + ", " + n1 + check2 + ", " + n2 + check3 + ", ssh c.test"},
		{"", "refused old", 0, "", strings.Join([]string{check1, ask1 + "old", check2, ask2 + "old", check3, ask3 + "old"}, ", ")},
		{"HOST_UID=5", `on n3 systemctl -h "it's \$(a) *"`, 0, "", n3 + "sudo, systemctl -h it's $(a) *"},
		{"echo rules |", "on n1 cat -", 0, "^rules\n$", "ssh 10.0.0.1"},

		// The user's configuration of ssh has priority.
		{"SSH_CONFIG='connecttimeout none'", "push n1", 0, "", "-T, -oConnectTimeout=10, " + n1 + "install"},
		{"SSH_CONFIG='connecttimeout 60'", "push n1", 0, "", "-T, " + n1 + "install"},
		{"SSH_CONFIG='proxyjump bastion'", "push n1", 0, "", "-T, " + n1 + "install"},

		// Nothing follows these failures.
		{"FAIL='ssh fd*' CODE=255", "push", 255, "push n2 to fd00::2: ssh failed", n1 + "install, ssh fd00::2"},
		{"FAIL=install CODE=78", "push billing n1", 78, "push billing to app@web1: failed", "ssh app@web1, install"},
		{"FAIL=install", "start", 1, "", n1 + "install"},
		{"HOST_TMP=missing", "push", 1, "", "ssh 10.0.0.1"},
		{"FAIL='systemctl*'", "start", 1, "start n1: failed", n1 + "install, " + n1 + enable},
		{"FAIL='systemctl*'", "restart", 1, "", probeAll + n1 + "systemctl restart holdfast"},
		{"FAIL='health*'", "restart", 1, "restart n1: failed", probeAll + n1 + restart + n1 + ready},
		{"FAIL='*/n2' CODE=69", "check", 69, "check n2: ", check1 + ", " + n1 + check2},
		{"FAIL='ssh c.test' CODE=255", "drill", 69, "no node was touched", n1 + n2 + "ssh c.test"},
		{"FAIL=drill CODE=77", "drill", 77, "", n1 + n2 + n3 + "drill"},
		{"BROKEN=fd00::2 CODE=78", "drill", 69, "no node was touched: n2 could not start again", n1 + "ssh fd00::2"},
		{"BROKEN=fd00::2 FAIL=drill CODE=1", "drill", 1, "warning: cannot check that n2 could start", n1 + n2 + n3 + "drill"},
		{"INSTALLED=v2 FAIL=drill", "drill", 1, "n3 runs v1, and the drill would restart it with v2.*\n.*Ctrl-C", n1 + n2 + n3 + "drill"},
		{"OLD=69", "refused old", 1, "cannot confirm that n1", check1 + ", " + ask1 + "old"},

		// No working node is stopped while another is down.
		{"UNREADY=fd00::2", "restart", 1, "restart n2: failed", probeAll + n2 + restart + n2 + ready},
		{"FAIL='ssh c.test' CODE=255", "restart", 255, "restart n3: ssh failed", n1 + probe + n2 + probe + "ssh c.test"},

		// No host is contacted unless all arguments are valid.
		{"", "", 64, "^Usage", ""},
		{"", "push --help", 0, "n2 on fd00::2", ""},
		{"", "stop", 64, "unknown command", ""},
		{"", "push n1 10.0.0.1", 64, "takes any of n1 n2 n3 billing reports", ""},
		{"", "push ''", 64, "unknown name", ""},
		{"", "push '*'", 64, "unknown name", ""},
		{"", "push ../certs", 64, "unknown name", ""},
		{"", "push n1 reports", 64, "add --host", ""},
		{"", "push n1 --host other", 64, "one client", ""},
		{"", "push --host other", 64, "one client", ""},
		{"", "push reports --host -v", 64, "needs a host", ""},
		{"", "push reports --host a --host b", 64, "one host", ""},
		{"", "push --user app", 64, "needs the names", ""},
		{"", "push n1 --to dir", 64, "no flag --to", ""},
		{"", "restart n1 billing", 64, "unknown name", ""},
		{"", "restart ''", 64, "unknown name", ""},
		{"", "on n1", 64, "needs a node and a command", ""},
		{"", "on billing true", 64, "unknown name", ""},
		{"", "refused missing", 64, "cannot read", ""},
	} {
		s.shell(c.code, c.env+" "+script+" "+c.args, c.output, c.calls)
		if !testing.Short() && (c.code == 0 || c.code == 255) {
			s.shell(c.code, c.env+" bash "+script+" "+c.args, c.output, c.calls)
		}
	}
}

// A client's host that is down must not keep the other hosts from their files. Every other failure ends the push.
func TestScriptPushesPastAMissedClientHost(t *testing.T) {
	const (
		nodes            = "ssh 10.0.0.1, install, ssh fd00::2, install, ssh c.test, install, "
		web1, web2, web3 = "ssh web1, install", "ssh web2, install", "ssh web3, install"
		hosts            = "billing web1\nbilling web2\nreports web1\nreports web3\n"
	)
	s := newScriptSite(t)
	s.check(os.WriteFile("prod/client-hosts", []byte(hosts), 0o600))
	s.check(os.WriteFile("bin/ssh", []byte(toolHeader+`case $* in *" ${DOWN-none} "*) FAIL='ssh *' CODE=255 ;; esac
case $* in -T*" ${INTERRUPTED-none} "*) trap 'exit 255' INT; kill -s INT 0 ;; esac
`+scriptTools["ssh"]+"\n"), 0o755))
	for _, c := range []struct {
		env, args     string
		code          int
		output, calls string
	}{
		{"DOWN=web1", "push billing", 255, "missed billing on web1: ssh failed", "ssh web1, " + web2},
		{"DOWN=web2", "push billing", 255, "missed billing on web2: ssh failed", web1 + ", ssh web2"},
		{"DOWN=web2", "push billing reports", 255, "missed billing on web2: ", web1 + ", ssh web2, " + web1 + ", " + web3},
		{"DOWN=web1", "push", 255, "missed billing on web1, reports on web1: ", nodes + "ssh web1, " + web2 + ", ssh web1, " + web3},
		{"FAIL='ssh web*' CODE=255", "push billing", 255, "missed billing on web1, billing on web2: ", "ssh web1, ssh web2"},
		{"", "push billing", 0, "to web2\n$", web1 + ", " + web2},

		{"DOWN=web1", "push billing n1 reports", 255, "missed billing on web1, and stopped before n1: ", "ssh web1, " + web2},
		{"DOWN=10.0.0.1", "push n1 billing", 255, "push n1 to 10.0.0.1: ssh failed", "ssh 10.0.0.1"},
		{"DOWN=web1 FAIL=install CODE=78", "push billing reports", 78, "billing to web2: failed", "ssh web1, " + web2},
		{"FAIL=install CODE=255", "push billing", 1, "billing to web1: failed", web1},
		{"DOWN=web4", "push billing --host web4", 255, "billing to web4: ssh failed", "ssh web4"},
		{"INTERRUPTED=web1", "push billing", 130, "to web1\n$", ""},
	} {
		for _, shell := range []string{"sh", "bash"} {
			s.shell(c.code, fmt.Sprintf("exec env %s %s %s %s", c.env, shell, script, c.args), c.output, c.calls)
		}
	}
	s.has("prod/client-hosts", "^"+hosts+"$")
}

// quorumTools model a cluster whose hosts are named like their nodes. A node runs if up/ has its file, and is ready if
// a majority runs and that file is empty. They log only restarts and the pause after a warning.
var quorumTools = map[string]string{
	"ssh": `[ "$1" != -G ] || exit 0
shift $(($# - 2)); export HOST="$1"
[ ! -e "dead/$HOST" ] || exit 255
eval "exec $2"`,
	"systemctl": `case $1 in
is-active) [ -e "up/$HOST" ] || exit 3 ;;
restart) log "$HOST"; : >"up/$HOST"; eval "${MEANWHILE-}" ;;
esac`,
	"holdfast": `[ -e "up/$HOST" ] && [ ! -s "up/$HOST" ] || exit 69
set -- up/*; [ $# -gt $((SIZE / 2)) ]`,
	"sleep": `[ "$1" = 1 ] || log pause`,
}

func TestScriptRestartKeepsTheQuorum(t *testing.T) {
	s := newScriptSite(t)
	for name, text := range quorumTools {
		s.check(os.WriteFile("bin/"+name, []byte(toolHeader+text+"\n"), 0o755))
	}
	s.check(os.WriteFile("installed.yaml", nil, 0o600))
	prepare := map[string]string{"up": ": >up/%s", "stopped": ": %s", "unready": "echo >up/%s", "dead": ": >dead/%s"}
	for _, c := range []struct {
		states, env, names string
		code               int
		output, calls      string
	}{
		{"up stopped stopped", "", "", 0, "n3 is ready\nrestarting n1", "n2, n3, n1"},
		{"stopped stopped stopped", "", "", 0, "", "n1, n2, n3"},
		{"up unready stopped stopped stopped", "", "", 0, "", "n3, n4, n5, n2, n1"},
		{"up stopped stopped", "FAIL=n3", "", 1, "restart n3: failed", "n2, n3"},

		{"stopped up up", "", "n2", 0, "(?s)n2 takes the quorum.*cluster.sh start n1\n", "pause, n2"},
		{"dead up up", "", "n2", 0, "n2 takes the quorum", "pause, n2"},
		{"stopped unready up", "", "n2", 0, "n2 takes the quorum", "pause, n2"},
		{"stopped up up up", "", "n2", 0, "n2 takes the quorum", "pause, n2"},
		{"stopped up up", "FAIL=pause CODE=130", "n2", 130, "Ctrl-C", "pause"},
		{"up stopped stopped", "", "n1", 1, "(?s)no node is ready.*start n2 n3\n", "pause, n1"},

		// Another node fails during a restart.
		{"up up up", "MEANWHILE='rm -f up/n3'", "n1 n2", 0, "n2 takes the quorum", "n1, pause, n2"},
		{"up up up", "MEANWHILE='touch dead/n3'", "", 255, "restart n3: ssh failed", "n1"},

		// A warning would not help.
		{"stopped up up", "", "n2 n1", 0, "", "n1, n2"},
		{"up unready up", "", "n1 n2", 0, "", "n2, n1"},
		{"dead up up up up", "", "n2", 0, "", "n2"},
		{"up", "", "", 0, "", "n1"},
	} {
		line := "rm -rf up dead; mkdir up dead"
		var peers []string
		for i, state := range strings.Fields(c.states) {
			id := fmt.Sprint("n", i+1)
			peers = append(peers, id+"="+id)
			line += "; " + fmt.Sprintf(prepare[state], id)
		}
		dir := fmt.Sprint("size", len(peers))
		if missing(dir) {
			s.run(0, "setup "+dir+" --cluster-name prod --peers "+strings.Join(peers, ","), "")
		}
		line += fmt.Sprintf("; SIZE=%d %s %s/cluster.sh restart %s", len(peers), c.env, dir, c.names)
		s.shell(c.code, line, c.output, c.calls)
	}
}

package setupcmd

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// quorumTools model a cluster whose hosts are named like their nodes. A node runs if up/ has its file, and is ready if
// a majority runs and that file is empty. They log only restarts and the pause after a warning.
var quorumTools = map[string]string{
	"ssh": `[ "$1" != -G ] || exit 0
shift $(($# - 2)); export HOST="$1"
[ ! -e "dead/$HOST" ] || exit 255
eval "exec $2"`,
	"systemctl": `case $1 in
is-active) [ -e "up/$HOST" ] || exit 3 ;;
restart) log "$HOST"; : >"up/$HOST" ;;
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

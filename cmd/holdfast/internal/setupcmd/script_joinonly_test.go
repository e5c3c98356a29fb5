//go:build integration

package setupcmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// formingTools model hosts that are named like their nodes, and have their configuration in etc/HOST. A node runs if up/ has
// its file. A cluster forms at an init during which all nodes run without join-only, and is then ready with a majority.
// As in release 0.17, an installation does not keep join-only. They log only pushes and inits.
var formingTools = map[string]string{
	"ssh": `[ "$1" != -G ] || exit 0
shift $(($# - 2)); export HOST="$1"
[ ! -e "dead/$HOST" ] || exit 255
eval "exec $(printf %s "$2" | sed "s|/etc/holdfast/holdfast.yaml|etc/$HOST|g; s|/etc/holdfast/|p/nodes/$HOST/|")"`,
	"tee": `[ -z "${READ_ONLY-}" ]; command -p tee "$@"`,
	"systemctl": `case $1 in
is-active) [ -e "up/$HOST" ] || exit 3 ;;
*) : >"up/$HOST" ;;
esac`,
	"holdfast": `case $1 in
install) log "$HOST"; cp "$2/holdfast.yaml" "etc/$HOST" ;;
init)
	log init "$HOLDFAST_CLUSTER_NAME"
	set -- up/*; [ $# = 3 ] && [ -z "${FIREWALL-}" ] && ! grep -q 'join-only: "true"' etc/* || exit 69
	: >data ;;
healthcheck)
	[ ! -e "foreign/$HOST" ] || exit 0
	[ -e data ] && [ -e "up/$HOST" ] && set -- up/* && [ $# -gt 1 ] ;;
esac`,
	"sleep": `set -- up/*; [ $# != 3 ] || [ "$(grep -l 'join.only: .*false' etc/* | wc -l)" != 3 ] || : >data`,
}

func TestScriptSetsJoinOnly(t *testing.T) {
	fixture, _ := filepath.Abs("testdata/formed") // as release 0.18 writes it
	s := newScriptSite(t)
	for name, text := range formingTools {
		s.check(os.WriteFile("bin/"+name, []byte(toolHeader+text+"\n"), 0o755))
	}
	for dir, settings := range map[string]string{"plain": "", "override": "node-settings: {n2: {join_only: false}}\n", "again": "settings: {join-only: false}\n"} {
		s.run(0, "setup "+dir+" --cluster-name prod --peers n1=n1,n2=n2,n3=n3", "")
		s.edit(dir+"/cluster.yaml", `\z`, settings)
		s.run(0, "setup "+dir, "")
	}

	const (
		reset     = "set -e; rm -rf p etc up dead foreign data; mkdir etc up dead foreign; cp -R plain p; PATH=$PWD/p:$PATH; "
		installed = "for n in n1 n2 n3; do cp p/nodes/$n/holdfast.yaml etc/$n; done; "
		stopped   = installed + "touch data; "
		serving   = stopped + "touch up/n1 up/n2 up/n3; "
		all       = "n1 n2 n3"
	)
	for _, c := range []struct {
		line, output, pushes string
		protected            string // the hosts that have join-only afterward
		isRecorded           bool
	}{
		// A new cluster.
		{"cluster.sh start", "has formed", "n1, n2, n3, init prod", all, true},
		{"cluster.sh start n3; cluster.sh start n1", "2 of 3 are running", "n3, n1, init prod", "", false},
		{"cluster.sh start n3; cluster.sh start n1; cluster.sh start n2", "", "n3, n1, init prod, n2, init prod", all, true},
		{"cluster.sh push; if cluster.sh restart; then exit 1; fi", "", "n1, n2, n3", "", false},
		{"cluster.sh start; cluster.sh start", "", "n1, n2, n3, init prod, n1, n2, n3", all, true},
		{"FIREWALL=1 cluster.sh start", "warning: no node is ready", "n1, n2, n3, init prod", "", false},
		{"echo 'cluster-name: other' >etc/n3; touch foreign/n3; cluster.sh start n1", "", "n1, init prod", "", false},
		{"rm -r p; cp -R override p; cluster.sh start", "", "n1, n2, n3, init prod", "n1 n3", true},
		{"rm -r p; cp -R again p; cp " + fixture + " p; cluster.sh start; sleep 1; [ -e data ]", "", "n1, n2, n3", "", true},
		{"echo 'cluster: other' >p/formed; cluster.sh start; grep -q other p/formed", "", "n1, n2, n3, init prod", all, true},

		// An existing cluster. Only the named nodes get a push.
		{serving + "cluster.sh push n2", "", "n2", all, true},
		{serving + "cluster.sh start n2", "", "n2", all, true},
		{serving + "cluster.sh restart n2", "", "", all, true},
		{serving + "cluster.sh push; cluster.sh restart; cluster.sh push n1", "", "n1, n2, n3, n1", all, true},
		{stopped + "cluster.sh restart", "", "", all, true},
		{stopped + "touch dead/n3; cluster.sh start n1 n2", "cannot set join-only on n3", "n1, n2", "n1 n2", true},
		{serving + "touch dead/n3; cluster.sh push n1; rm dead/n3; cluster.sh restart n3", "", "n1", all, true},
		{serving + "READ_ONLY=1 cluster.sh restart n1", "(?s)n1 is ready.*cannot set join-only", "", "", true},
		{serving + `printf 'log-level: debug' >>etc/n1; cluster.sh push n2`, "", "n2", all, true},

		// New hosts form no cluster, and none starts without the setting.
		{"cp " + fixture + " p; cluster.sh start; [ ! -e data ]", "", "n1, n2, n3", all, true},
		{"printf 'cluster: other\\r\\ncluster: prod\\r\\n' >p/formed; cluster.sh start; [ ! -e data ]", "", "n1, n2, n3", all, true},
		{installed + "echo '" + strings.TrimSpace(joinOnlyLine) + "' >>etc/n3; cluster.sh start n1 n2", "", "n1, n2", "n3", false},
		{"cp " + fixture + " p; if READ_ONLY=1 cluster.sh start; then exit 1; fi; rmdir up", "set join-only on n1: failed", "n1", "", true},

		// The setting is no difference, but its lack is.
		{serving + "cluster.sh push n1; rm p/formed; cluster.sh check n1", "and rules\n$", "n1", all, false},
		{serving + "cp " + fixture + " p; cluster.sh check n1", "not pushed.*: join-only;", "", "", true},
	} {
		s.shell(0, reset+c.line, c.output, c.pushes)
		matches, _ := exec.Command("sh", "-c", `cd etc; grep -cx "$0" * | sed -n 's/:1$//p'`, strings.TrimSpace(joinOnlyLine)).Output()
		protected := strings.Join(strings.Fields(string(matches)), " ")
		if isRecorded := !missing("p/formed"); protected != c.protected || isRecorded != c.isRecorded {
			t.Errorf("%s: %q have join-only, want %q; recorded: %t", c.line, protected, c.protected, isRecorded)
		}
	}
}

func TestRecordOfACopyKeepsItsClustersName(t *testing.T) {
	fixture, _ := filepath.Abs("testdata/formed")
	s := newScriptSite(t)
	s.check(exec.Command("cp", fixture, "prod").Run())
	s.edit("prod/cluster.yaml", `(cluster-name: "?)prod`, "${1}staging")
	for range 2 {
		s.setup(0, "", "")
		s.has("prod/formed", `\AWhile this file .*\ncluster: prod\n\z`)
	}
}

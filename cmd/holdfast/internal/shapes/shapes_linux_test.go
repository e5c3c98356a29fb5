//go:build integration

package shapes

import (
	"slices"
	"testing"
)

var (
	// stops are the endings at which the job gets a signal from holdfast or the terminal.
	stops    = []ending{sigterm, sigtermOnce, sigtermTwice, ctrlC, ctrlCOnce, lockLost, holdfastKilled}
	notTyped = []ending{sigterm, sigtermOnce, sigtermTwice, lockLost, holdfastKilled}
	// notSuccess suits a job that never ends after a success, and therefore keeps its key.
	notSuccess = slices.Concat(stops, []ending{failure, masterKilled})
)

func TestShapes(t *testing.T) {
	runShapes(t, 24, []shape{
		// Scripts
		{name: "one program", script: `exec main`, parts: 1},
		{name: "steps in a row", script: `set -e; main; later`, parts: 1},
		{name: "steps in a row in bash", shell: "bash", script: `set -e; main; later`, parts: 1},
		{name: "steps in the background", script: `set -e; step & step & main; wait`, parts: 3},
		{name: "step left behind", script: `step & main`, parts: 2},
		{name: "orphaned step", script: `(step &); main`, parts: 2},
		{name: "endless step", script: `endless & main`, parts: 2, only: notSuccess},
		{name: "step that ignores SIGTERM", script: `stubborn & main`, parts: 2, only: notSuccess},
		{name: "step with an empty environment", script: `env -i TRIAL="$TRIAL" timeout 1h "$(command -v step)" & main`, parts: 2},
		{name: "step under timeout", script: `set -e; timeout 1h main; later`, parts: 1},
		{name: "step under timeout in bash", shell: "bash", script: `set -e; timeout 1h main; later`, parts: 1},
		{name: "background step under timeout", script: `timeout 1h step & main`, parts: 2},
		{name: "script under timeout", script: `exec timeout 1h sh -c 'trap "exit 0" TERM INT; step & main'`, parts: 2},
		{name: "script in its own session", script: `exec setsid sh -c 'step & main'`, parts: 2},
		{name: "xargs", script: `echo main step | xargs -n 1 -P 2 sh -c '"$0" || exit 255'`, parts: 2},
		{name: "pipeline", script: `step | main`, parts: 2},
		{name: "trap that cleans up", script: `trap 'cleanup; exit 1' TERM INT; main && later`, parts: 1},
		{name: "trap that cleans up in the background", script: `trap 'cleanup & exit 1' TERM; main && later`, parts: 1},
		{name: "exit trap in bash", shell: "bash", script: `trap cleanup EXIT; main && later`, parts: 1},
		{name: "trap that exits with 0", script: `trap 'exit 0' TERM INT; main`, parts: 1},
		{name: "inner script with a trap", script: `sh -c "trap 'cleanup; exit 1' TERM INT; main" && later`, parts: 1},
		{name: "script that ignores SIGTERM", script: `trap '' TERM; server`, parts: 1},
		{name: "trap that sets a flag", script: `trap 'stop=1' TERM; cleanup; [ "$stop" ] || later`, parts: 1, only: notTyped, mode: "mixed"},
		{name: "entrypoint that forwards", script: `server & trap 'kill $!; wait $!' TERM; wait $!`, parts: 1, only: notTyped, mode: "mixed"},

		// Pools
		{name: "server", script: `exec server`, parts: 1},
		{name: "server in a script", script: `server && later`, parts: 1, only: slices.Concat(notTyped, []ending{success, failure})},
		{name: "pool", script: `exec pool`, parts: 2},
		{name: "pool with a group per worker", script: `exec pool group`, parts: 2},
		{name: "pool with a session per worker", script: `exec pool session`, parts: 2},
		{name: "pool in a script", script: `pool; exit`, parts: 2},
		{name: "pool under nohup", script: `nohup pool >/dev/null 2>&1 || exit 1`, parts: 2, only: []ending{failure, masterKilled}},
		{name: "pool in a script with a trap", script: `trap 'exit 1' TERM INT; pool session`, parts: 2},

		// Launchers
		{name: "server behind a launcher", script: `exec launch forwards server`, parts: 1},
		{name: "pool behind a launcher", script: `exec launch forwards pool session`, parts: 2},
		{name: "pool behind a launcher and a shell", script: `exec launch forwards sh -c 'pool; exit'`, parts: 2},
		{name: "pool behind a launcher that exits", script: `exec launch exits pool`, parts: 2},
		{name: "trap behind a launcher", script: `exec launch forwards sh -c "trap 'trap : TERM; cleanup; exit 1' TERM INT; main"`, parts: 1},
		{name: "scripts behind a launcher", script: `exec launch forwards sh -c "sh -c 'trap \"exit 0\" TERM; main'; later"`, parts: 1, only: notTyped},
		{name: "task of a scheduler", script: `exec launch schedules sh -c "trap : EXIT TERM; cleanup"`, parts: 1, only: notTyped},
		{name: "launcher that passes nothing on", script: `exec launch sleeps main`, parts: 1, mode: "group"},
		{name: "inner lock", script: `exec holdfast lock "$HOLDFAST_KEY/inner" --kill-after 4s -- pool`, parts: 2},
		{name: "inner lock in a script", script: `holdfast lock "$HOLDFAST_KEY/inner" --kill-after 4s -- sh -c 'step & server'; exit`, parts: 2},

		// Daemons
		{name: "setsid -f", script: `setsid -f service; main`, parts: 2},
		{name: "service that forks", script: `service forking; main`, parts: 2},
		{name: "orphan under nohup", script: `(nohup service >/dev/null 2>&1 &); main`, parts: 2},
		{name: "service with a logger", script: `(setsid service | reader &); main`, parts: 3},
		{name: "nohup in the background", script: `nohup service >/dev/null 2>&1 & main`, parts: 2, only: []ending{success, failure, masterKilled}},
		{name: "setsid in the background", script: `setsid service & main`, parts: 2, only: []ending{success, failure, masterKilled}},
		{name: "service from an exit trap", shell: "bash", script: `trap 'setsid -f service' EXIT; main`, parts: 1},
		{name: "service from an inner lock", script: `holdfast lock "$HOLDFAST_KEY/inner" -- sh -c 'service forking; sleep 1'; main`, parts: 2},
		{name: "step under nohup", script: `nohup step >/dev/null 2>&1 & main`, parts: 2, only: stops},
		{name: "step in its own session", script: `setsid step & echo $$ >"$TRIAL/master"; wait`, parts: 1, only: slices.Concat(stops, []ending{masterKilled})},
	})
}

//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// hostTools stand in for the tools that the manual uses on other hosts. boot gives a host what the package installs.
var hostTools = map[string]string{
	"boot": `mkdir -p "$HOSTS/$1" && cd "$HOSTS/$1" && mkdir -p etc/holdfast share/holdfast lib home
cp "$2" etc/holdfast && cp "$2" share/holdfast
printf 'root:x:0:0::/:\nholdfast:x:901:901::/:\napp:x:902:902::/:\n' >etc/passwd
printf 'root:x:0:\nholdfast:x:901:\napp:x:902:\n' >etc/group
read -r pid _ </proc/self/stat
mount --bind etc /etc && mount --bind share /usr/share && mount --bind lib /var/lib
echo "$pid" >pid
while :; do sleep 3600; done`,
	"ssh": `host=${1#*@} user=root
case $1 in *@*) user=${1%@*} ;; esac
shift
exec env -i PATH="$PATH" HOME="$HOSTS/$host/home" TMPDIR="$HOSTS/$host/home" \
	nsenter -t "$(cat "$HOSTS/$host/pid")" -n -m -p \
	setpriv --reuid "$user" --regid "$user" --clear-groups sh -ec "umask 077; cd; $*"`,
	"scp":  `cp -r "$2" "$HOSTS/${3%:}/home"`,
	"sudo": `exec "$@"`,
	"systemctl": `cd
case $1 in stop | disable | restart) kill "$(cat service.pid)" 2>/dev/null && flock service.log true ;; show) exit 1 ;; esac
case $1 in stop | disable) exit 0 ;; esac
install -d -o holdfast -g holdfast -m 0700 /var/lib/holdfast
exec >>service.log 2>&1 </dev/null
flock -n 1 || exit 0 # it is running already
setpriv --reuid holdfast --regid holdfast --clear-groups holdfast serve --config /etc/holdfast/holdfast.yaml \
	--heartbeat-timeout 1s --leader-handover=false --store-timeout 1m &
echo $! >service.pid`,
}

// hosts are machines on one bridge, each with its own network, processes, users, /etc and /var/lib.
type hosts struct {
	t   *testing.T
	dir string
	env []string
}

// startHosts starts hosts in 10.0.0.0/24. The test must have a network namespace of its own.
func startHosts(t *testing.T, numbers ...int) *hosts {
	dir := t.TempDir()
	h := &hosts{t, dir, []string{"HOSTS=" + dir, "PATH=" + dir + ":/usr/sbin:/usr/bin:/sbin:/bin"}}
	runTool(t, "chmod", "755", dir, filepath.Dir(dir))
	runTool(t, "install", Binary(t), filepath.Join(dir, "holdfast"))
	for name, script := range hostTools {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh -e\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	example, _ := filepath.Abs("../../deploy/systemd/holdfast.yaml")
	h.expect(0, "", `ln -s "$(realpath "$(command -v awk)")" awk`) // the hosts have no /etc/alternatives
	h.expect(0, "", "ip link add lan up type bridge; ip addr add 10.0.0.100/24 dev lan")
	for _, n := range numbers {
		StartProcess(t, h.env, "unshare", "--net", "--mount", "--pid", "--kill-child", "boot", fmt.Sprint("10.0.0.", n), example)
		h.expect(0, "", fmt.Sprintf(`host=10.0.0.%d; until [ -s $host/pid ]; do sleep 0.05; done
ip link add host%[1]d up master lan type veth peer name eth0 netns $(cat $host/pid)
ssh $host "ip link set lo up; ip link set eth0 up; ip addr add $host/24 dev eth0"`, n))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(h.try(-1, "", "tail -n 20 */home/service.log"))
		}
	})
	return h
}

// nextPart separates scripts that share a shell. Each has its own time limit.
const nextPart = "echo 'next part' >&2\n"

// try runs a script on the operator's machine, and checks its exit code and output.
func (h *hosts) try(code int, pattern, script string, args ...string) error {
	p := StartProcess(h.t, h.env, "sh", append([]string{"-ec", "cd \"$HOSTS\"\n" + script, "sh"}, args...)...)
	const limit = 3 * Patience
	for part := range strings.Count(script, nextPart) {
		Within(h.t, limit, func() error {
			if p.Ended() || strings.Count(p.Err.String(), "next part\n") > part {
				return nil
			}
			return fmt.Errorf("part %d of the script has not ended:\n%s%s", part+1, p.Out, p.Err)
		})
	}
	got := p.Wait(limit)
	if out := p.Out.String() + p.Err.String(); got != code || !regexp.MustCompile(pattern).MatchString(out) {
		return fmt.Errorf("%s %s: exit code %d, want %d and %s:\n%s", script, args, got, code, pattern, out)
	}
	return nil
}

func (h *hosts) expect(code int, pattern, script string, args ...string) {
	h.t.Helper()
	if err := h.try(code, pattern, script, args...); err != nil {
		h.t.Fatal(err)
	}
}

// on is expect on another host.
func (h *hosts) on(host string, code int, pattern, script string) {
	h.t.Helper()
	h.expect(code, pattern, `ssh "$@"`, host, script)
}

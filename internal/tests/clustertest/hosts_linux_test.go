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
// console runs a command on a host without using its network. ssh does the same, unless the test calls startSSH.
// It fails while the host's directory has a file named "off".
var hostTools = map[string]string{
	"boot": `mkdir -p "$HOSTS/$1" && cd "$HOSTS/$1" && mkdir -p etc/holdfast share/holdfast lib home
cp "$2" etc/holdfast && cp "$2" share/holdfast
printf 'root:x:0:0::/run/home:\nholdfast:x:901:901::/:\napp:x:902:902::/run/home:\nsshd:x:903:903::/:\n' >etc/passwd
printf 'root:x:0:\nholdfast:x:901:\napp:x:902:\n' >etc/group
read -r pid _ </proc/self/stat
mount --bind etc /etc && mount --bind share /usr/share && mount --bind lib /var/lib
mount -t tmpfs -o mode=755 run /run && mkdir -m 755 /run/home /run/sshd && mount --bind home /run/home
echo "$pid" >pid
while :; do sleep 3600; done`,
	"console": `host=${1#*@} user=root
case $1 in *@*) user=${1%@*} ;; esac
shift
exec env -i PATH="$PATH" HOME="$HOSTS/$host/home" TMPDIR="$HOSTS/$host/home" \
	nsenter -t "$(cat "$HOSTS/$host/pid")" -n -m -p \
	setpriv --reuid "$user" --regid "$user" --clear-groups sh -ec "umask 077; cd; $*"`,
	"ssh": `[ "$1" != -G ] || exit 0
while case $1 in -*) ;; *) false ;; esac; do shift; done
[ ! -e "$HOSTS/$1/off" ] || { echo "ssh: connect to host $1: No route to host" >&2; exit 255; }
exec console "$@"`,
	"scp":  `cp -r "$2" "$HOSTS/${3%:}/home"`,
	"sudo": `exec "$@"`,
	"systemctl": `cd
case $1 in
is-active)
	[ "$2" != --quiet ] || exec >/dev/null
	flock -n service.log echo inactive && exit 3
	echo active; exit ;;
kill) kill -s "$3" "$(cat service.pid)"; exit ;;
esac
case $1 in stop | disable | restart) kill "$(cat service.pid)" 2>/dev/null && flock service.log true ;; show) exit 1 ;; esac
case $1 in stop | disable) exit 0 ;; esac # any other command, such as reboot, ends with a running service
install -d -o holdfast -g holdfast -m 0700 /var/lib/holdfast
exec >>service.log 2>&1 </dev/null
flock -n 1 || exit 0 # it is running already
setpriv --reuid holdfast --regid holdfast --clear-groups holdfast serve --config /etc/holdfast/holdfast.yaml \
	--heartbeat-timeout 1s --leader-handover=false --store-timeout 1m $(cat serve-flags 2>/dev/null) &
echo $! >service.pid
until holdfast healthcheck >/dev/null 2>&1; do kill -0 $!; sleep 0.1; done # as for a unit with Type=notify`,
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
	example, _ := filepath.Abs("../../../deploy/systemd/holdfast.yaml")
	h.expect(0, "", `ln -s "$(realpath "$(command -v awk)")" awk`) // the hosts have no /etc/alternatives
	h.expect(0, "", "ip link add lan up type bridge; ip addr add 10.0.0.100/24 dev lan")
	for _, n := range numbers {
		StartProcess(t, h.env, "unshare", "--net", "--mount", "--pid", "--kill-child", "boot", fmt.Sprint("10.0.0.", n), example)
		h.expect(0, "", fmt.Sprintf(`host=10.0.0.%d; until [ -s $host/pid ]; do sleep 0.05; done
ip link add host%[1]d up master lan type veth peer name eth0 netns $(cat $host/pid)
console $host "ip link set lo up; ip link set eth0 up; ip addr add $host/24 dev eth0"`, n))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(h.try(-1, "", "tail -n 20 */home/*.log"))
		}
	})
	return h
}

// startSSH gives each host an OpenSSH server, and makes ssh the real client. Both read only files of the test. The port
// is not the default, so nothing connects unless it honors the client's configuration. Sessions share connections,
// because a handshake costs more than most of the commands.
func (h *hosts) startSSH() {
	if _, err := os.Stat("/usr/sbin/sshd"); err != nil {
		h.t.Skipf("NOT TESTED: needs the package openssh-server: %v", err)
	}
	h.expect(0, "", `mkdir openssh; cd openssh; config=$PWD
for key in host user; do ssh-keygen -q -t ed25519 -N '' -C '' -f $key; done
echo "* $(cat host.pub)" >known_hosts; chmod 755 .; chmod 644 user.pub
cat >sshd_config <<EOF
Port 2222
HostKey $config/host
AuthorizedKeysFile $config/user.pub
AuthenticationMethods publickey
StrictModes no
PidFile /run/sshd.pid
SetEnv PATH=$PATH TMPDIR=/run/home
EOF
cat >ssh_config <<EOF
Port 2222
User root
BatchMode yes
IdentityFile $config/user
IdentityAgent none
UserKnownHostsFile $config/known_hosts
GlobalKnownHostsFile none
StrictHostKeyChecking yes
UpdateHostKeys no
KexAlgorithms curve25519-sha256
ControlMaster auto
ControlPath openssh/%r@%h
ControlPersist 1m
EOF
cd ..
printf '#!/bin/sh\nexec /usr/bin/ssh -F "$HOSTS/openssh/ssh_config" "$@"\n' >ssh
for host in 10.*; do
	console $host "umask 022; /usr/sbin/sshd -f $config/sshd_config -E /run/home/sshd.log
		until [ -s /run/sshd.pid ]; do sleep 0.05; done"
done`)
	h.t.Cleanup(func() {
		_ = h.try(0, "", `for socket in openssh/*@*; do ssh -O exit "${socket#*/}" || true; done`) // some have expired
	})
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
	h.expect(code, pattern, `console "$@"`, host, script)
}

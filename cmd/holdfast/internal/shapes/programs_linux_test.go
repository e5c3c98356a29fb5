//go:build integration && nightly

package shapes

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/venv"
)

const (
	// Each of these scripts becomes its server, which runs one task.
	celeryScript   = `echo $$ >master; exec celery -A tasks worker --concurrency 2 --without-mingle --without-gossip`
	rqScript       = `echo $$ >master; exec rq worker --url "unix://$TRIAL/redis.sock"`
	gunicornScript = `echo $$ >master; exec gunicorn --bind unix:http.sock --workers 2 tasks:wsgi`
	// The backend's query lasts until the file "finish" exists.
	postgresScript = `echo $$ >master; exec setpriv --reuid postgres --regid postgres --clear-groups postgres -D db -k "$TRIAL" -h ''`
	postgresQuery  = `DO $$ BEGIN WHILE pg_stat_file('../finish', true) IS NULL LOOP END LOOP; END $$`
)

var (
	// The real servers do not end by themselves.
	forServers = []ending{sigterm, sigtermOnce, lockLost, masterKilled, holdfastKilled}
	forRuns    = []ending{success, failure, sigterm, sigtermOnce, ctrlC, lockLost, masterKilled, holdfastKilled}
)

func TestPrograms(t *testing.T) {
	python := venv.Python(t, "testdata/requirements.txt")
	postgres, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if len(postgres) == 0 || os.Getuid() != 0 {
		t.Skip("this test needs root, and the packages of .ci/install")
	}
	yarn := t.TempDir()
	if out, err := exec.Command("npm", "install", "--prefix", yarn, "yarn@1.22.22").CombinedOutput(); err != nil {
		t.Fatalf("install yarn: %v\n%s", err, out)
	}

	launchers := []struct{ name, script string }{
		{"", `exec sh server.sh`},
		{" behind uv", `exec uv run --no-project --offline sh server.sh`},
		{" behind npm", `exec npm start --offline`},
		{" behind yarn", `exec yarn --offline start`},
		{" behind make", `exec make start`},
	}
	var shapes []shape
	for _, server := range []struct {
		name, script string
		enqueue      func(*trial)
	}{
		{"Celery", celeryScript, inRedis(`celery -A tasks call task`)},
		{"rq", rqScript, inRedis(`rq enqueue --url "unix://$TRIAL/redis.sock" tasks.task`)},
		{"gunicorn", gunicornScript, beside(`until [ -S http.sock ]; do sleep 0.05; done; sleep 0.2; curl -s --unix-socket http.sock http://localhost/`)},
	} {
		for _, l := range launchers {
			shapes = append(shapes, shape{
				name: server.name + l.name, script: l.script, parts: 1, only: forServers, slowness: 500 * time.Millisecond,
				prepare: func(t *trial) {
					writeProject(t, server.script)
					server.enqueue(t)
				},
			})
		}
	}

	shapes = append(shapes, []shape{
		{name: "PostgreSQL", script: postgresScript, parts: 1, only: forServers, prepare: preparePostgres, isBusy: hasBackend},
		{name: "PostgreSQL in a script", script: `sh server.sh; exit`, parts: 1, only: forServers, prepare: preparePostgres, isBusy: hasBackend},
		{name: "PostgreSQL behind exit 1", script: `sh server.sh || exit 1`, parts: 1, only: []ending{masterKilled}, prepare: preparePostgres, isBusy: hasBackend},
		{name: "PostgreSQL that logs elsewhere", script: `sh server.sh >server.log 2>&1 || exit 1`, parts: 1, only: []ending{masterKilled}, prepare: preparePostgres, isBusy: hasBackend},
		{name: "server behind tini", script: `exec tini -s -- server`, parts: 1, only: forServers},
		{name: "supervisord", script: `exec supervisord -c supervisord.conf`, parts: 1, only: []ending{sigterm, sigtermOnce}, slowness: time.Second, prepare: prepareSupervisord},
		{name: "sshfs", script: sshfsScript, parts: 2, only: []ending{success, failure, sigterm}, prepare: prepareSSHFS},
		{name: "nginx", script: `echo $$ >master; exec nginx -p "$TRIAL" -c nginx.conf -e stderr -g 'daemon off;'`, parts: 1, only: forServers,
			prepare: prepareNginx("began-worker"), isBusy: func(t *trial) bool { return slices.ContainsFunc(t.events("began-worker"), isAlive) }},
		{name: "nginx as a daemon", script: `nginx -p "$TRIAL" -c nginx.conf -e stderr; main`, parts: 2, only: forRuns, prepare: prepareNginx("began-service")},
		{name: "make -j", script: `exec make -j 2 all`, parts: 2, only: forRuns, prepare: func(t *trial) { writeProject(t, "") }},
		// A terminal sends Ctrl-C to the proxy, which dies of it without holdfast too.
		{name: "ssh with a shared connection", script: sshScript, parts: 3, only: slices.Concat(forServers, []ending{success, failure}), prepare: prepareSSH},
		{name: "ssh-agent", script: `eval "$(ssh-agent -a agent.sock)"; echo began-service $SSH_AGENT_PID >>log; main`, parts: 2, only: forRuns},
	}...)
	runShapes(t, 3, shapes, filepath.Dir(python), postgres[0], yarn+"/node_modules/.bin", "/usr/sbin")
}

// writeProject writes the files by which each launcher starts the server.
func writeProject(t *trial, server string) {
	t.write("server.sh", server)
	t.write("package.json", `{"license": "MIT", "scripts": {"start": "sh server.sh"}}`)
	t.write("Makefile", "start:\n\tsh server.sh\nall: one two\none:\n\tmain && true\ntwo:\n\tstep && true\n")
	for _, name := range []string{"roles.py", "tasks.py"} {
		text, err := os.ReadFile("testdata/" + name)
		t.check(err)
		t.write(name, string(text))
	}
}

// shell returns a script that runs in the trial's directory, outside the job.
func (t *trial) shell(script string) *exec.Cmd {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = t.dir
	cmd.Env = t.holdfast.Env
	return cmd
}

func (t *trial) sh(script string) {
	t.Helper()
	if out, err := t.shell(script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// beside returns a function that starts a script beside the job.
func beside(script string) func(*trial) {
	return func(t *trial) {
		cmd := t.shell(script)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		t.check(cmd.Start())
		t.Cleanup(func() {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait()
		})
	}
}

func inRedis(enqueue string) func(*trial) {
	return func(t *trial) {
		beside(`exec redis-server --port 0 --unixsocket redis.sock --save ''`)(t)
		t.sh(`until [ -S redis.sock ]; do sleep 0.05; done; ` + enqueue)
	}
}

func preparePostgres(t *trial) {
	owner, err := user.Lookup("postgres")
	t.check(err)
	uid, _ := strconv.Atoi(owner.Uid)
	t.check(os.Chown(t.dir, uid, -1))
	t.write("server.sh", postgresScript)
	t.write("query.sql", postgresQuery)
	t.sh(`setpriv --reuid postgres --regid postgres --clear-groups initdb --no-sync db`)
	beside(`until pg_isready -h "$TRIAL"; do sleep 0.05; done
		psql -h "$TRIAL" -U postgres -At -c "SELECT 'began-backend ' || pg_backend_pid()" -f query.sql >>log`)(t)
}

func hasBackend(t *trial) bool { return slices.ContainsFunc(t.events("began-backend"), isAlive) }

// prepareNginx logs the worker's PID with the given event.
func prepareNginx(event string) func(*trial) {
	return func(t *trial) {
		var temporary strings.Builder
		for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
			fmt.Fprintf(&temporary, "%s_temp_path tmp; ", kind)
		}
		t.write("nginx.conf", fmt.Sprintf(`pid nginx.pid; error_log stderr; events {}
			http { access_log off; %s server { listen unix:%s/http.sock; return 200 "%s $pid\n"; } }`, &temporary, t.dir, event))
		beside(`until curl -s --unix-socket http.sock http://localhost/ >>log; do sleep 0.05; done`)(t)
	}
}

// sshScript opens a shared connection, which needs its master and its proxy after the job. sshd serves it on a pipe.
const sshScript = `ssh -F ssh_config here true
	echo began-service "$(ssh -F ssh_config -O check here 2>&1 | tr -dc 0-9)" >>log; main`

func prepareSSH(t *trial) {
	t.sh(`mkdir -p /run/sshd; ssh-keygen -qt ed25519 -N '' -f key`)
	t.write("sshd_config", fmt.Sprintf("HostKey %[1]s/key\nAuthorizedKeysFile %[1]s/key.pub\nStrictModes no\n", t.dir))
	t.write("proxy.sh", `echo began-service $$ >>log; cat | /usr/sbin/sshd -ie -f sshd_config 2>/dev/null`)
	t.write("ssh_config", `IdentityFile key
		ProxyCommand sh proxy.sh
		StrictHostKeyChecking no
		UserKnownHostsFile /dev/null
		ControlMaster auto
		ControlPath control
		ControlPersist 1m`)
}

// prepareSupervisord has it run a script that passes SIGTERM on to its server.
func prepareSupervisord(t *trial) {
	t.write("server.sh", `server & trap 'kill $!; wait $!' TERM; wait $!`)
	t.write("supervisord.conf", "[supervisord]\nnodaemon=true\n[program:server]\ncommand=sh server.sh\nautorestart=false\n")
}

// sshfsScript mounts a directory. The mount needs its ssh, which reads from a socket.
const sshfsScript = `sshfs -F "$TRIAL/ssh_config" here:"$TRIAL/remote" mount
	echo began-service "$(pgrep -f "^ssh .*$TRIAL/ssh_config")" >>log; main`

func prepareSSHFS(t *trial) {
	prepareSSH(t)
	// sshfs runs its ssh in the root directory.
	t.write("ssh_config", fmt.Sprintf(`IdentityFile %[1]s/key
		ProxyCommand /usr/sbin/sshd -ie -f %[1]s/sshd_config 2>/dev/null
		StrictHostKeyChecking no
		UserKnownHostsFile /dev/null`, t.dir))
	t.sh(`mkdir remote mount; echo Subsystem sftp internal-sftp >>sshd_config`)
	t.Cleanup(func() { _ = syscall.Unmount(filepath.Join(t.dir, "mount"), syscall.MNT_DETACH) })
}

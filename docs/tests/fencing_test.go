//go:build integration && nightly

package tests

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/venv"
)

// A database is the shell commands and the SQL dialect of one server. The commands run in $DIR.
type database struct {
	name, user, binary, serve, client string
	begin, call, read, value          string
	// From this level on, the server itself stops a conflict between two open transactions.
	detectsConflicts int
	// misuse tests the mistakes that are particular to this server.
	misuse func(sqlServer, *testing.T)
}

var databases = []database{{
	name: "postgresql", user: "postgres", binary: "/usr/lib/postgresql/*/bin/postgres",
	serve:  `"${BINARY%/*}/initdb" --no-sync -A trust data && exec "$BINARY" -D data -k "$DIR" -h ""`,
	client: `psql -h "$DIR" -U postgres -XqAt -v ON_ERROR_STOP=1`,
	begin:  "BEGIN ISOLATION LEVEL %s;", call: "SELECT", read: `SELECT n FROM %s \gset`, value: ":n", detectsConflicts: 2,
	misuse: sqlServer.misusePostgreSQL,
}, {
	name: "mariadb", user: "mysql", binary: "/usr/sbin/mariadbd",
	serve: `mariadb-install-db --no-defaults --datadir="$DIR/data" &&
		exec "$BINARY" --no-defaults --datadir="$DIR/data" --socket="$DIR/socket" --pid-file="$DIR/pid" --skip-networking`,
	client: `mariadb --no-defaults --socket="$DIR/socket" -u root --skip-reconnect -N test`,
	begin:  "SET TRANSACTION ISOLATION LEVEL %s; BEGIN;", call: "CALL", read: "SELECT n INTO @n FROM %s;", value: "@n", detectsConflicts: 3,
	misuse: sqlServer.misuseMariaDB,
}}

// A sqlServer runs each script in a client process of its own.
type sqlServer struct {
	database
	env []string
}

func (db database) start(t *testing.T) sqlServer {
	found, _ := filepath.Glob(db.binary)
	if len(found) == 0 || os.Getuid() != 0 {
		t.Skip("needs root and the server of " + db.name)
	}
	dir, err := os.MkdirTemp("", db.name) // the server's user cannot enter t.TempDir
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err = errors.Join(err, exec.Command("chown", db.user, dir).Run()); err != nil {
		t.Fatal(err)
	}
	s := sqlServer{db, []string{"DATABASE=" + db.name, "DIR=" + dir, "BINARY=" + found[0]}}
	server := clustertest.StartProcess(t, s.env, "setpriv", "--reuid", db.user, "--regid", db.user, "--clear-groups", "--pdeathsig", "KILL",
		"sh", "-c", `cd "$DIR" && `+db.serve)
	clustertest.Within(t, 3*time.Minute, func() error {
		time.Sleep(200 * time.Millisecond) // each poll is a process
		if server.Ended() {
			t.Fatalf("%s has exited: %s%s", db.name, server.Out, server.Err)
		}
		if p := s.run(t, "SELECT 1;"); p.Wait(time.Minute) != 0 {
			return errors.New(p.Err.String())
		}
		return nil
	})
	return s
}

func (s sqlServer) run(t *testing.T, lines ...string) *clustertest.Process {
	return clustertest.StartProcess(t, s.env, "sh", "-c", `printf '%s\n' "$0" | `+s.client, strings.Join(lines, "\n"))
}

func (s sqlServer) must(t *testing.T, lines ...string) string {
	t.Helper()
	p := s.run(t, lines...)
	if p.Wait(time.Minute) != 0 {
		t.Fatalf("%q: %s", lines, p.Err)
	}
	return strings.TrimSpace(p.Out.String())
}

// mustFail returns the script's error, which must contain want.
func (s sqlServer) mustFail(t *testing.T, want string, lines ...string) string {
	t.Helper()
	p := s.run(t, lines...)
	if code := p.Wait(time.Minute); code == 0 || !p.Err.Has(want) {
		t.Fatalf("%q: exit code %d with %q, want an error with %q", lines, code, p.Err, want)
	}
	return p.Err.String()
}

// stop is a line of a script that pauses its client.
const stop = `\! kill -STOP 0`

func (s sqlServer) runUntilStopped(t *testing.T, lines ...string) *clustertest.Process {
	t.Helper()
	p := s.run(t, lines...)
	clustertest.Eventually(t, func() error {
		if stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID())); !strings.Contains(string(stat), ") T ") {
			return fmt.Errorf("the holder has not stopped: %s", p.Err)
		}
		return nil
	})
	return p
}

// resume continues a stopped client, and returns its exit code.
func resume(p *clustertest.Process) int {
	_ = syscall.Kill(-p.PID(), syscall.SIGCONT)
	return p.Wait(time.Minute)
}

// lostUpdates has a holder read a counter and stop until its successor has incremented it.
func (s sqlServer) lostUpdates(t *testing.T, c *clustertest.Cluster, table, level string, inside, fenced bool) int {
	begin := func(token uint64, idleSeconds int) string {
		if !fenced {
			return fmt.Sprintf(s.begin, level)
		}
		return fmt.Sprintf(s.begin+" %s holdfast_fence('%s', %d, %d);", level, s.call, table, token, idleSeconds)
	}
	read, write := fmt.Sprintf(s.read, table), fmt.Sprintf("UPDATE %s SET n = %s + 1; COMMIT;", table, s.value)
	s.must(t, "CREATE TABLE "+table+" (n integer); INSERT INTO "+table+" VALUES (0);")
	token := c.Obtain(table, 1)
	script := []string{begin(token, 60), read, "COMMIT;", stop, begin(token, 60), write}
	if inside {
		script = []string{begin(token, 60), read, strings.TrimPrefix(begin(token, 2), fmt.Sprintf(s.begin, level)), stop, write}
	}
	first := s.runUntilStopped(t, script...)
	s.must(t, begin(c.Obtain(table, 60), 60), read, write)
	committed, counter := 1, 0
	if resume(first) == 0 {
		committed++
	} else if !inside && !first.Err.Has("stale fencing token") {
		t.Errorf("the stale holder got %s", first.Err)
	}
	_, _ = fmt.Sscan(s.must(t, "SELECT n FROM "+table+";"), &counter)
	return committed - counter
}

const fencingPage = "docs/fencing.md"

func TestFencingADatabase(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, 3)
	examples := codeBlocks(read(t, fencingPage), "sql") // one for each database, then MariaDB's event
	for i, db := range databases {
		t.Run(db.name, func(t *testing.T) {
			t.Parallel()
			s := db.start(t)
			s.install(t)
			s.must(t, "CREATE TABLE invoices (id integer, sent boolean);",
				strings.ReplaceAll(examples[i].code, ":token", "395199588793726"))
			if db.name == "postgresql" {
				t.Run("steps", func(t *testing.T) { s.followSteps(t, c) })
			}
			t.Run("misuse", func(t *testing.T) { db.misuse(s, t) })
			if db.name == "mariadb" {
				t.Run("migration", func(t *testing.T) { s.migrate(t, c) })
				s.must(t, strings.ReplaceAll(examples[2].code, "(10)", "(1)"))
			}
			var subtests sync.WaitGroup
			subtests.Go(func() { t.Run("declared time", s.declaredTime) })
			if db.name == "mariadb" {
				subtests.Go(func() { t.Run("undeclared time", s.undeclaredTime) })
				subtests.Go(func() { t.Run("owner", s.owner) })
			}
			subtests.Go(func() { t.Run("drivers", s.drivers) })
			if db.name == "postgresql" {
				subtests.Go(func() { t.Run("node", s.node) })
			}
			for i, level := range []string{"READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"} {
				subtests.Go(func() { t.Run(level, func(t *testing.T) { s.isolation(t, c.For(t), i, level) }) })
			}
			subtests.Wait()
		})
	}
}

// install installs the fence in an empty database, and then over that of each release, whose tokens must survive.
func (s sqlServer) install(t *testing.T) {
	schema := read(t, "docs/fencing/"+s.name+".sql")
	fence := func(token int) string {
		return fmt.Sprintf("BEGIN; %s holdfast_fence('upgraded', %d, 60); COMMIT;", s.call, token)
	}
	s.must(t, schema, schema, fence(1))
	released := files(t, "-fence-"+s.name+".sql")
	if len(released) == 0 {
		t.Fatal("no fixture has a released fence")
	}
	for _, fixture := range released {
		s.must(t, "DROP TABLE holdfast_fences;", read(t, fixture), fence(2), schema)
		s.mustFail(t, "stale fencing token", fence(1))
		s.must(t, fence(2))
	}
}

func (s sqlServer) isolation(t *testing.T, c *clustertest.Cluster, rank int, level string) {
	for _, inside := range []bool{false, true} {
		table := fmt.Sprint(s.name, rank, "_", inside)
		if lost := s.lostUpdates(t, c, table, level, inside, true); lost != 0 {
			t.Errorf("fenced, stopped inside the transaction: %v: %d updates lost", inside, lost)
		}
		needsFence := !inside || rank < s.detectsConflicts
		if needsFence && s.lostUpdates(t, c, table+"_unfenced", level, inside, false) != 1 {
			t.Errorf("unfenced, stopped inside the transaction: %v: no update lost", inside)
		}
	}
}

func (s sqlServer) drivers(t *testing.T) {
	python := venv.Python(t, "testdata/fencing-requirements.txt")
	examples := codeBlocks(read(t, fencingPage), "python")
	env := append([]string{"DJANGO_EXAMPLE=" + examples[0].code, "SQLALCHEMY_EXAMPLE=" + examples[1].code}, s.env...)
	p := clustertest.StartProcess(t, env, python, "-B", "-m", "pytest", "-p", "no:cacheprovider", "--tb=short",
		"testdata/fencing_drivers.py")
	if p.Wait(3*time.Minute) != 0 {
		t.Errorf("%s%s", p.Out, p.Err)
	}
}

func (s sqlServer) node(t *testing.T) {
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("needs Node.js and npm")
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/fencing-node")); err != nil {
		t.Fatal(err)
	}

	env := append([]string{"NODE_EXAMPLE=" + codeBlocks(read(t, fencingPage), "js")[0].code}, s.env...)
	p := clustertest.StartProcess(t, env, "sh", "-c", `cd "$0" && npm ci && node --test fencing.test.mjs`, dir)
	if p.Wait(3*time.Minute) != 0 {
		t.Errorf("%s%s", p.Out, p.Err)
	}
}

// followSteps runs the page's script for PostgreSQL under a lock, and then with a stale token.
func (s sqlServer) followSteps(t *testing.T, c *clustertest.Cluster) {
	section := sectionOf(read(t, fencingPage), "PostgreSQL")
	scripts := codeBlocks(section, "sh")
	dir := t.TempDir()
	for name, block := range map[string]codeBlock{"invoices.sql": codeBlocks(section, "sql")[0], "invoices.sh": scripts[0]} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.TrimSpace(block.code)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	env := append([]string{"HOLDFAST_ENDPOINTS=" + c.Endpoints(), "PGUSER=postgres"}, s.env...)
	run := func(command string) (code int, output string) {
		const prelude = `exec 2>&1; export PGHOST="$DIR" PATH="${0%/*}:$PATH"; cd "$1" && `
		p := clustertest.StartProcess(t, env, "sh", "-c", prelude+command, clustertest.Binary(t), dir)
		return p.Wait(time.Minute), p.Out.String()
	}
	s.must(t, "TRUNCATE holdfast_fences; INSERT INTO invoices VALUES (7, false);")

	if code, output := run(scripts[1].code); code != 0 || !strings.HasSuffix(output, "UPDATE 1\nCOMMIT\n") {
		t.Fatalf("the holder got exit code %d and %q", code, output)
	}

	stale, pattern := consoleSample(codeBlocks(section, "console")[0].code)
	if code, output := run(stale); code != 3 || !regexp.MustCompile(pattern).MatchString(output) {
		t.Errorf("the stale holder got exit code %d and %q, want %s", code, output, pattern)
	}
}

// In psql, \; joins statements into one query.
func (s sqlServer) misusePostgreSQL(t *testing.T) {
	recipe := codeBlocks(read(t, fencingPage), "sql")[0].code
	s.mustFail(t, "only be used in transaction blocks", strings.Replace(recipe, "BEGIN;", "", 1))
	for _, unprotected := range []string{
		`SELECT holdfast_fence('k', 9, 60);`,
		`LOCK holdfast_fences IN ROW EXCLUSIVE MODE\; SELECT holdfast_fence('k', 9, 60);`,
		`/* job */ select * from public."holdfast_fence"('it''s;(', CAST(9 AS bigint), 60) as result;`,
	} {
		s.mustFail(t, "outside a transaction", unprotected)
	}
	s.must(t,
		`BEGIN\; SELECT holdfast_fence('k', 1, 60)\; COMMIT;`,
		`SELECT holdfast_fence('k', 1, 60)\; DELETE FROM invoices;`,
		`DO $$ BEGIN PERFORM holdfast_fence('k', 1, 60); DELETE FROM invoices; END $$;`,
		`WITH f AS (SELECT holdfast_fence('k', 1, 60)) INSERT INTO invoices SELECT 1 FROM f;`,
		`BEGIN; SET CONSTRAINTS ALL IMMEDIATE; SELECT holdfast_fence('k', 1, 60); COMMIT;`)
	if got := s.must(t, `BEGIN; SELECT holdfast_fence('k', 1, 60); SHOW lock_timeout;`); got != "0" {
		t.Errorf("the caller's own statements run with lock_timeout %s", got)
	}
}

func (s sqlServer) misuseMariaDB(t *testing.T) {
	s.must(t, "CREATE TABLE jobs (token integer); BEGIN; CALL holdfast_fence('jobs', 2, 60); INSERT INTO jobs VALUES (2); COMMIT;")

	// The client's source command continues after an error.
	for _, stale := range []string{
		"BEGIN; CALL holdfast_fence('jobs', 1, 60); INSERT INTO jobs VALUES (1); COMMIT;",
		"SET autocommit = 0; DELETE FROM jobs; CALL holdfast_fence('jobs', 1, 60); COMMIT;",
		"CALL holdfast_fence_session('jobs', 1, 60); COMMIT; TRUNCATE jobs; INSERT INTO jobs VALUES (1); DROP TABLE jobs;",
	} {
		p := clustertest.StartProcess(t, s.env, "sh", "-c",
			`cd "$DIR" && echo "$0" > job.sql && `+s.client+` -e "source job.sql"`, stale)
		p.Wait(time.Minute)
		if got := s.must(t, "SELECT token FROM jobs;"); got != "2" || !p.Err.Has("HF001") {
			t.Fatalf("%s left the rows %q, with the errors: %s", stale, got, p.Err)
		}
	}

	s.must(t, "CREATE TRIGGER fence BEFORE INSERT ON jobs FOR EACH ROW CALL holdfast_fence('jobs', NEW.token, 60);",
		"BEGIN; INSERT INTO jobs VALUES (2); COMMIT;")
	s.mustFail(t, "HF001", "BEGIN; INSERT INTO jobs VALUES (1);")

	// A paused holder gives its successor an error, until it is removed. The holder of another key is spared.
	s.must(t, "CREATE USER operator@localhost; GRANT PROCESS, CONNECTION ADMIN ON *.* TO operator@localhost;",
		"DELETE FROM mysql.db; FLUSH PRIVILEGES;", // by default, every user may read the test database
		"GRANT EXECUTE ON PROCEDURE holdfast_end_paused TO operator@localhost;")
	bystander := s.runUntilStopped(t, "BEGIN; CALL holdfast_fence('other', 1, 1);", stop, "COMMIT;")
	paused := s.runUntilStopped(t, "BEGIN; CALL holdfast_fence('jobs', 2, 1);", stop, "COMMIT;")
	s.mustFail(t, "held by another session", "SET innodb_lock_wait_timeout = 3600; BEGIN; CALL holdfast_fence('jobs', 3, 1);")
	successor := s.run(t, "BEGIN; CALL holdfast_fence('jobs', 3, 60); COMMIT;")
	for !successor.Ended() {
		// InnoDB refreshes its lock tables after 0.1 s unread.
		s.as("operator", "test").must(t, "DO sleep(0.2); BEGIN; CALL holdfast_end_paused(600);")
	}
	if got := [3]int{successor.Wait(time.Minute), resume(bystander), resume(paused)}; got != [3]int{0, 0, 1} {
		t.Errorf("the successor, the bystander and the paused holder exited with %v", got)
	}
}

// migrate tests MariaDB's fence for a whole connection.
func (s sqlServer) migrate(t *testing.T, c *clustertest.Cluster) {
	example := strings.NewReplacer("holdfast lock", `"$0" lock`, "mariadb", s.client).
		Replace(codeBlocks(sectionOf(read(t, fencingPage), "Migrations and scripts"), "sh")[0].code)
	run := func(migration string) *clustertest.Process {
		env := append([]string{"HOLDFAST_ENDPOINTS=" + c.Endpoints()}, s.env...)
		return clustertest.StartProcess(t, env, "sh", "-c", `cd "$DIR" && echo "$1" > migration.sql && `+example,
			clustertest.Binary(t), migration)
	}
	if p := run("CREATE TABLE migrated (n integer); INSERT INTO migrated VALUES (1);"); p.Wait(time.Minute) != 0 {
		t.Fatal(p.Err)
	}
	s.must(t, "CALL holdfast_fence_session('billing/migration', 1 << 62, 60);")
	if p := run("DROP TABLE migrated;"); p.Wait(time.Minute) == 0 || !p.Err.Has("HF001") {
		t.Fatalf("a stale migration got %q", p.Err)
	}

	// The fence outlasts a schema change, until the session is killed or has been idle for too long.
	killed := s.runUntilStopped(t, "CALL holdfast_fence_session('m', 1, 600); TRUNCATE migrated;", stop, "DROP TABLE migrated;")
	refusal := s.mustFail(t, "run KILL", "BEGIN; CALL holdfast_fence('m', 2, 1);")
	s.must(t, matches(`(KILL \d+)`, refusal)...)
	idle := s.runUntilStopped(t, "CALL holdfast_fence_session('m', 2, 2);", stop, "DROP TABLE migrated;")
	s.must(t, "CALL holdfast_fence_session('m', 3, 60); ALTER TABLE migrated ADD m integer;")
	if resume(killed) == 0 || resume(idle) == 0 {
		t.Error("a stale migration ran after its successor")
	}
}

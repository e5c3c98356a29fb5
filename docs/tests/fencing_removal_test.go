//go:build integration && nightly

package tests

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// These parts of TestFencingADatabase test the removal of paused holders. MariaDB's event runs with the argument 1.

// fenced begins a fenced transaction.
func (s sqlServer) fenced(key string, token, idleSeconds int) string {
	return fmt.Sprintf("BEGIN; %s holdfast_fence('%s', %d, %d);", s.call, key, token, idleSeconds)
}

// declaredTime checks that neither an earlier nor a later holder shortens the time that a holder has declared.
func (s sqlServer) declaredTime(t *testing.T) {
	earlierUse := s.fenced("declared", 1, 2) + "COMMIT;" // of the same pooled connection
	holder := s.runUntilStopped(t, earlierUse, s.fenced("declared", 2, 600), stop, "COMMIT;")
	stale := s.run(t, s.fenced("declared", 1, 600), "COMMIT;")
	s.mustFail(t, "held by another session", s.fenced("declared", 3, 1))
	if resume(holder) != 0 {
		t.Errorf("the holder got %s", holder.Err)
	}
	if stale.Wait(time.Minute) == 0 || !stale.Err.Has("stale fencing token") {
		t.Errorf("the stale holder got %q", stale.Err)
	}
}

// undeclaredTime checks that the event's argument applies to a holder from before an upgrade, which has only the row.
func (s sqlServer) undeclaredTime(t *testing.T) {
	s.must(t, s.fenced("undeclared", 1, 600), "COMMIT;")
	s.runUntilStopped(t, "BEGIN; UPDATE holdfast_fences SET token = 2 WHERE lock_key = 'undeclared';", stop)
	s.must(t, s.fenced("undeclared", 3, 60), "COMMIT;")
}

// as returns the MariaDB server as another user sees it.
func (s sqlServer) as(user, database string) sqlServer {
	s.client = strings.NewReplacer("-u root", "-u "+user, "-N test", "-N "+database).Replace(s.client)
	return s
}

// owner checks that an upgrade neither adds nor removes a timeout, and that the timeout needs no server privilege.
func (s sqlServer) owner(t *testing.T) {
	s.must(t, "CREATE USER owner@localhost, app@localhost; GRANT ALL ON owned.* TO owner@localhost;")
	owner := s.as("owner", "owned")
	app := s.as("app", "owned")
	schema := read(t, "docs/fencing/mariadb.sql")
	timeout := func() string {
		return app.must(t, s.fenced("k", 1, 60), "COMMIT; SELECT @@idle_write_transaction_timeout;")
	}
	for _, fixture := range files(t, "-fence-mariadb.sql") {
		s.must(t, "CREATE OR REPLACE DATABASE owned;")
		owner.must(t, read(t, fixture))
		s.must(t, "GRANT EXECUTE ON PROCEDURE owned.holdfast_fence TO app@localhost;")
		before := timeout()
		owner.must(t, schema, schema)
		if after := timeout(); after != before {
			t.Errorf("the upgrade from %s has changed the timeout from %s to %s", fixture, before, after)
		}

		owner.must(t, codeBlocks(read(t, "docs/reference/fencing.md"), "sql")[0].code, schema)
		paused := app.runUntilStopped(t, s.fenced("k", 1, 1), stop, "COMMIT;")
		app.must(t, s.fenced("k", 2, 60), "COMMIT;")
		if resume(paused) == 0 {
			t.Errorf("after %s, the paused holder has committed", fixture)
		}
	}
}

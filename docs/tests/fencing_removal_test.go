//go:build integration

package tests

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/clustertest"
)

// These parts of TestFencingADatabase test the removal of paused holders. MariaDB's event runs with the argument 1.

// fenced begins a fenced transaction.
func (s sqlServer) fenced(key string, token, idleSeconds int) string {
	return fmt.Sprintf("BEGIN; %s holdfast_fence('%s', %d, %d);", s.call, key, token, idleSeconds)
}

// declaredTime checks that neither an earlier nor a later holder shortens the time that a holder has declared.
func (s sqlServer) declaredTime(t *testing.T) {
	holder := s.runUntilStopped(t, s.fenced("declared", 2, 600), stop, "COMMIT;")
	stale := s.run(t, s.fenced("declared", 1, 600), "COMMIT;")
	s.mustFail(t, "held by another session", s.fenced("declared", 3, 1))
	if resume(holder) != 0 {
		t.Errorf("the holder got %s", holder.Err)
	}
	if stale.Wait(time.Minute) == 0 || !stale.Err.Has("stale fencing token") {
		t.Errorf("the stale holder got %q", stale.Err)
	}
}

// staleWaiter checks that a stale holder neither causes a removal nor gains by one, although it is first in the queue.
func (s sqlServer) staleWaiter(t *testing.T) {
	s.must(t, s.fenced("queue", 1, 60), "COMMIT;")
	paused := s.runUntilStopped(t, s.fenced("queue", 2, 1), stop, "COMMIT;")
	s.mustFail(t, "held by another session", s.fenced("queue", 1, 1))

	stale := s.run(t, s.fenced("queue", 1, 600), "COMMIT;")
	clustertest.Eventually(t, func() error {
		waiters := s.must(t, "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;",
			"SELECT count(*) FROM holdfast_fence_waiters WHERE lock_key = 'queue';")
		if waiters != "1" {
			return fmt.Errorf("%s callers are waiting", waiters)
		}
		return nil
	})
	s.must(t, s.fenced("queue", 3, 60), "COMMIT;")
	if stale.Wait(time.Minute) == 0 {
		t.Error("the stale holder has committed")
	}
	if resume(paused) == 0 {
		t.Error("the paused holder has committed")
	}
}

// undeclaredTime checks that the event's argument applies to a holder from before an upgrade, which has only the row.
func (s sqlServer) undeclaredTime(t *testing.T) {
	s.must(t, s.fenced("undeclared", 1, 600), "COMMIT;")
	s.runUntilStopped(t, "BEGIN; UPDATE holdfast_fences SET token = 2 WHERE lock_key = 'undeclared';", stop)
	s.must(t, s.fenced("undeclared", 3, 60), "COMMIT;")
}

// owner checks that paused holders are removed without any server privilege, after an upgrade from each release.
func (s sqlServer) owner(t *testing.T) {
	s.must(t, "CREATE USER owner@localhost, app@localhost; GRANT ALL ON owned.* TO owner@localhost;")
	as := func(user string) sqlServer {
		other := s
		other.client = strings.NewReplacer("-u root", "-u "+user, "-N test", "-N owned").Replace(s.client)
		return other
	}
	for _, fixture := range files(t, "-fence-mariadb.sql") {
		s.must(t, "CREATE OR REPLACE DATABASE owned;")
		as("owner").must(t, read(t, fixture))
		s.must(t, "GRANT EXECUTE ON PROCEDURE owned.holdfast_fence TO app@localhost;")
		as("owner").must(t, read(t, "docs/fencing/mariadb.sql"))

		paused := as("app").runUntilStopped(t, s.fenced("k", 1, 1), stop, "COMMIT;")
		as("app").must(t, s.fenced("k", 2, 60), "COMMIT;")
		if resume(paused) == 0 {
			t.Errorf("after %s, the paused holder has committed", fixture)
		}
	}
}

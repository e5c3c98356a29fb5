package frontend

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

const tenantRules = `
default-quota: {sessions: 2, grants: 1}
clients:
  small: {secrets: SECRET(small), acquire: ['*']}
  hog: {secrets: SECRET(hog), acquire: ['*'], quota: {sessions: unlimited}}`

func (b *harness) wantTurnedAway(identity, limit string) {
	b.t.Helper()
	p := b.dial()
	p.subscribe()
	p.send(secretFrame(1, secretOf(identity)))
	if r := p.next(wire.OpRefused, 1); !strings.Contains(string(r.Text), limit) {
		b.t.Errorf("%s is refused with %q, which does not name %s", identity, r.Text, limit)
	}
	p.wantClosed()
}

func TestSessionQuota(t *testing.T) {
	withRules(t, tenantRules, nil, func(b *harness, g *rulesFile) {
		first, _ := b.dialAs("small"), b.dialAs("small")
		b.wantTurnedAway("small", "quota of 2 sessions")
		if use := b.srv.Tenants()[1].Sessions; use != (activity.Use{Used: 2, Quota: 2}) || !strings.Contains(g.log.String(), "identity=small") {
			t.Errorf("%+v, and the log has %s", use, &g.log)
		}
		first.conn.Close()
		synctest.Wait()
		b.dialAs("small")
	})
}

func TestFullNodeAdmitsAnIdentityWithFewSessions(t *testing.T) {
	for flag, limit := range map[string]func(*Config){
		"(--max-sessions)":             func(c *Config) { c.MaxSessions = 4 },
		"(--max-sessions-per-address)": func(c *Config) { c.MaxSessionsPerAddress = 4 },
	} {
		withRules(t, tenantRules, limit, func(b *harness, _ *rulesFile) {
			holder, waiter, leaked := b.dialAs("hog"), b.dialAs("hog"), []*peer{b.dialAs("hog"), b.dialAs("hog")}
			time.Sleep(2 * time.Second)
			holder.send(acquire(1, "k", 0, 60))
			token := holder.next(wire.OpAcquired, 1).Token
			waiter.send(acquire(2, "k", 60, 60))
			for range leaked {
				b.dialAs("small")
				b.wantTurnedAway("hog", flag)
				if warning := b.srv.Stats().SessionLimitWarning; !strings.Contains(warning, flag) {
					t.Errorf("the warning is %q", warning)
				}
				older := b.dial2()
				older.send(secretFrame(1, secretOf("hog")))
				older.wantClosed()
			}
			for _, p := range leaked {
				p.wantClosed()
			}
			holder.send(release(3, "k", token))
			waiter.next(wire.OpAcquired, 2)
		})
	}
}

func TestPingsAreNoActivity(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(wire.Request{Op: wire.OpPing, Owner: 1}, wire.Request{Op: wire.OpPing, Owner: wire.ProbeOwner}, query(2, "k"))
		if list := b.srv.ClientActivity(); len(list) != 1 || list[0].Totals.All() != 1 {
			t.Errorf("after two pings and a query: %+v", list)
		}
	})
}

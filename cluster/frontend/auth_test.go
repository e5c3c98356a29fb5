package frontend

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// withRules runs f with a server that has access rules. NAME's secret is "secret of NAME".
func withRules(t *testing.T, rules string, change func(*Config), f func(b *harness, g *rulesFile)) {
	t.Helper()
	g := &rulesFile{t: t, path: filepath.Join(t.TempDir(), "access.yaml")}
	g.reloader.Log = slog.New(slog.NewTextHandler(&g.log, nil))
	g.write(rules)
	access, err := g.reloader.Access(g.path)
	if err != nil {
		t.Fatal(err)
	}
	inBubble(t, func(c *Config) {
		c.Access, c.PlainSecrets, c.Logger = access, true, g.reloader.Log
		if change != nil {
			change(c)
		}
	}, func(b *harness) { f(b, g) })
}

type rulesFile struct {
	t        *testing.T
	path     string
	reloader secure.Reloader
	log      bytes.Buffer // read only while the server is idle
}

func secretOf(name string) []byte { return []byte("secret of " + name) }

// write replaces the rules; SECRET(name) stands for the proof of a secret.
func (g *rulesFile) write(rules string) {
	g.t.Helper()
	for {
		before, rest, found := strings.Cut(rules, "SECRET(")
		if !found {
			break
		}
		name, after, _ := strings.Cut(rest, ")")
		rules = before + "[\"" + secure.ProofOf(secretOf(name)).String() + "\"]" + after
	}
	if err := os.WriteFile(g.path, []byte(rules+"\n"), 0o600); err != nil {
		g.t.Fatal(err)
	}
}

func secretFrame(owner uint64, text []byte) wire.Request {
	return wire.Request{Op: wire.OpSecret, Owner: owner, Text: text}
}

// dialAs opens a session authenticated as identity, or an unauthenticated one for "".
func (b *harness) dialAs(identity string) *peer {
	b.t.Helper()
	p := b.dial2()
	if identity != "" {
		p.send(secretFrame(1, secretOf(identity)))
		p.next(wire.OpKnown, 1)
	}
	return p
}

const matrixRules = `
clients:
  billing:
    secrets: SECRET(billing)
    acquire: [billing/, "shared/"]
  auditor:
    secrets: SECRET(auditor)
    query: ["*"]
  idle:
    secrets: SECRET(idle)
    break: ["*"]
    admin: true
`

// TestAccessMatrix tries every request with every identity on every kind of key. It fails for a new
// request op until that op's permissions are added here.
func TestAccessMatrix(t *testing.T) {
	const (
		acquires = "acquire release keep"
		all      = acquires + " query"
	)
	allowed := map[string]map[string]string{ // identity -> key -> what it may do
		"":        {"billing/a": "", "billing": "", "shared/x": "", "other": ""},
		"billing": {"billing/a": all, "billing": "", "shared/x": all, "other": ""},
		"auditor": {"billing/a": "query", "billing": "query", "shared/x": "query", "other": "query"},
		"idle":    {"billing/a": "", "billing": "", "shared/x": "", "other": ""},
	}
	ops := map[wire.Op]struct {
		name string // the permission required; empty if none
		done wire.Op
	}{
		wire.OpAcquire: {"acquire", wire.OpAcquired},
		wire.OpRelease: {"release", wire.OpNotHeld},
		wire.OpKeep:    {"keep", wire.OpNotHeld},
		wire.OpQuery:   {"query", wire.OpState},
		wire.OpPing:    {"", wire.OpPong},

		wire.OpAcquireExt:   {"acquire", wire.OpGranted},
		wire.OpReleaseAfter: {"release", wire.OpNotHeld},
		wire.OpKeepExt:      {"keep", wire.OpNotHeld},
		wire.OpHolders:      {"query", wire.OpPage},
		wire.OpShorten:      {"keep", wire.OpNotHeld},
		wire.OpRegrant:      {"keep", wire.OpNotHeld},
		wire.OpAbandon:      {"release", wire.OpNotHeld},
		wire.OpReport:       {"release", wire.OpNotHeld},
		wire.OpRun:          {"acquire", wire.OpGranted},
		wire.OpSuccess:      {"release", wire.OpNotHeld},
		wire.OpNotStarted:   {"release", wire.OpReleased},
		wire.OpFind:         {"query", wire.OpState},
	}
	unkeyed := map[wire.Op]bool{wire.OpCancel: true, wire.OpHello: true, wire.OpSecret: true}
	for op := range 256 {
		_, err := wire.AppendRequest(nil, &wire.Request{Op: wire.Op(op), Lease: 1, LeaseMS: 1000, PeriodMS: 1000, Limit: 1, Version: 1, Text: []byte("k")})
		if _, tested := ops[wire.Op(op)]; err == nil && !tested && !unkeyed[wire.Op(op)] {
			t.Errorf("no permission is specified for op %q", rune(op))
		}
	}
	withRules(t, matrixRules, nil, func(b *harness, _ *rulesFile) {
		owner := uint64(100)
		for identity, keys := range allowed {
			for key, rights := range keys {
				for op, what := range ops {
					p := b.dialAs(identity)
					owner++
					p.send(wire.Request{Op: op, Owner: owner, Lease: 5, LeaseMS: 5000, PeriodMS: 1000, AgeMS: 1000, Limit: 1, Token: 7, Text: []byte(key)})
					if what.name != "" && !strings.Contains(" "+rights+" ", " "+what.name+" ") {
						r := p.next(wire.OpRefused, owner)
						namesBoth := strings.Contains(string(r.Text), `identity "`+identity+`", key "`+key+`"`)
						if r.Code != wire.CodeForbidden || namesBoth != (identity != "") {
							t.Errorf("%q, %c %s: code %d, %s", identity, op, key, r.Code, r.Text)
						}
						continue
					}
					r := p.next(what.done, owner)
					if what.name == "acquire" {
						p.send(release(owner, key, r.Token))
						p.next(wire.OpReleased, owner)
					}
				}
			}
		}
		for _, e := range b.log.entries {
			for _, op := range e.Ops {
				isNote := strings.HasPrefix(op.Key, "\n")
				if op.Key != "" && !isNote && (op.Identity != "billing" || !strings.HasPrefix(op.Key, "billing/") && !strings.HasPrefix(op.Key, "shared/")) {
					t.Errorf("a forbidden operation reached the log: %+v", op)
				}
			}
		}
	})
}

func TestGrantBelongsToItsIdentity(t *testing.T) {
	const rules = "clients: {a: {secrets: SECRET(a), acquire: ['*']}, b: {secrets: SECRET(b), acquire: ['*']}}"
	withRules(t, rules, nil, func(b *harness, g *rulesFile) {
		holder, thief := b.dialAs("a"), b.dialAs("b")
		holder.send(acquire(2, "k", 0, 30))
		token := holder.next(wire.OpAcquired, 2).Token
		waiter := b.dialAs("b")
		waiter.send(acquire(3, "k", 30, 30))
		for range 3 {
			thief.send(release(4, "k", token), keep(5, "k", token, 30))
			for range 2 {
				if r := <-thief.got; r.Op != wire.OpRefused || r.Code != wire.CodeForbidden {
					t.Fatalf("another identity with the right token got %c %q, want Refused", r.Op, r.Text)
				}
			}
		}
		waiter.wantNoReply()
		// Another session of the same identity is allowed, as after a client restart.
		again := b.dialAs("a")
		again.send(keep(6, "k", token, 30))
		again.next(wire.OpKept, 6)
		again.send(release(7, "k", token))
		again.next(wire.OpReleased, 7)
		waiter.next(wire.OpAcquired, 3)
		if got := b.srv.Stats().Forbidden; got != 6 {
			t.Errorf("%d refusals were counted, want 6", got)
		}
		if n := strings.Count(g.log.String(), "denied a client request"); n != 1 {
			t.Errorf("%d log lines for one session, want 1:\n%s", n, g.log.String())
		}
	})
}

// The leader's own releases carry no identity, so they can release any identity's grant.
func TestOrphanOfAnIdentityIsReleased(t *testing.T) {
	withRules(t, matrixRules, nil, func(b *harness, _ *rulesFile) {
		p := b.dialAs("billing")
		b.log.Set(true, nil)
		p.send(acquire(2, "billing/a", 0, 30))
		_ = p.conn.Close()
		synctest.Wait()
		b.log.Set(false, nil)
		synctest.Wait()
		if b.table.Len() != 0 || b.log.ops(fsm.KindRelease) != 1 {
			t.Errorf("%d grants are left", b.table.Len())
		}
	})
}

func TestSecrets(t *testing.T) {
	withRules(t, matrixRules, nil, func(b *harness, g *rulesFile) {
		for name, tc := range map[string]struct {
			before []wire.Request
			secret string
			code   wire.Code
		}{
			"wrong":           {nil, "secret of nobody", wire.CodeBadSecret},
			"shorter":         {nil, "secret of billin", wire.CodeBadSecret},
			"its proof":       {nil, secure.ProofOf(secretOf("billing")).String(), wire.CodeBadSecret},
			"after a request": {[]wire.Request{{Op: wire.OpPing, Owner: 1}}, "secret of billing", wire.CodeLateHello},
			"twice":           {[]wire.Request{secretFrame(1, secretOf("auditor"))}, "secret of billing", wire.CodeLateHello},
		} {
			p := b.dial()
			if tc.before != nil {
				p.send(tc.before...)
				<-p.got
			}
			p.send(secretFrame(2, []byte(tc.secret)))
			if r := p.next(wire.OpRefused, 2); r.Code != tc.code {
				t.Errorf("%s: code %d", name, r.Code)
			}
			p.wantClosed()
		}
		// Hello, secret and the first request in one write, as clients send them.
		p := b.dial()
		p.send(wire.Request{Op: wire.OpHello, Version: 1, Owner: 1, Text: []byte("l")}, secretFrame(2, secretOf("billing")), acquire(3, "billing/a", 0, 5))
		p.next(wire.OpHelloOK, 1)
		p.next(wire.OpKnown, 2)
		p.next(wire.OpAcquired, 3)
		if strings.Contains(g.log.String(), "secret of") {
			t.Errorf("a secret in the log:\n%s", g.log.String())
		}
	})
	withRules(t, matrixRules, func(c *Config) { c.PlainSecrets = false }, func(b *harness, _ *rulesFile) {
		p := b.dial() // neither local nor encrypted
		p.send(secretFrame(2, secretOf("billing")))
		if r := p.next(wire.OpRefused, 2); r.Code != wire.CodeBadSecret || !strings.Contains(string(r.Text), "unencrypted connection") {
			t.Errorf("plaintext secret: got %d %q", r.Code, r.Text)
		}
	})
	inBubble(t, nil, func(b *harness) { // a cluster without access rules
		p := b.dial()
		p.send(secretFrame(2, []byte("any")), acquire(3, "k", 0, 5))
		p.next(wire.OpKnown, 2)
		p.next(wire.OpAcquired, 3)
	})
}

func TestRulesChangeAppliesToOpenSessions(t *testing.T) {
	withRules(t, matrixRules, nil, func(b *harness, g *rulesFile) {
		kept, cut := b.dialAs("billing"), b.dialAs("auditor")
		kept.send(acquire(2, "billing/a", 0, 60))
		token := kept.next(wire.OpAcquired, 2).Token
		// billing loses "shared/", and auditor has another secret.
		g.write("clients: {billing: {secrets: SECRET(billing), acquire: [billing/]}, auditor: {secrets: SECRET(new), query: ['*']}}")
		g.reloader.Look()
		cut.wantClosed()
		kept.send(acquire(3, "shared/x", 0, 5), keep(4, "billing/a", token, 60))
		if r := kept.next(wire.OpRefused, 3); r.Code != wire.CodeForbidden {
			t.Errorf("code %d", r.Code)
		}
		kept.next(wire.OpKept, 4)
		// A queued acquire is refused when its permission is revoked.
		holder := b.dialAs("billing")
		holder.send(acquire(6, "billing/q", 0, 60), acquire(7, "billing/q", 60, 60))
		holder.next(wire.OpAcquired, 6)
		g.write("clients: {billing: {secrets: SECRET(billing), acquire: [billing/a]}}")
		g.reloader.Look()
		if r := holder.next(wire.OpRefused, 7); r.Code != wire.CodeForbidden {
			t.Errorf("code %d", r.Code)
		}
		// A bad file changes nothing.
		g.write("clients: {billing: {acquire: {key: 5}}}")
		g.reloader.Look()
		g.reloader.Look()
		kept.send(keep(5, "billing/a", token, 60))
		kept.next(wire.OpKept, 5)
		if g.reloader.Stale() != 1 || !strings.Contains(g.log.String(), "the previous version stays in use") {
			t.Errorf("the invalid file was not reported:\n%s", g.log.String())
		}
	})
}

// An acquire whose permission is revoked while its grant is in flight is refused.
func TestRulesChangeWhileTheLogIsSlow(t *testing.T) {
	withRules(t, matrixRules, nil, func(b *harness, g *rulesFile) { // the grant is in flight, and commits
		p := b.dialAs("billing")
		b.log.Set(true, nil)
		p.send(acquire(2, "shared/x", 60, 60))
		time.Sleep(time.Second)
		g.write("clients: {billing: {secrets: SECRET(billing), acquire: [billing/]}}")
		g.reloader.Look()
		b.log.Set(false, nil)
		p.next(wire.OpRefused, 2)
	})
	for _, after := range []time.Duration{0, retryPause / 2, retryPause} {
		withRules(t, matrixRules, nil, func(b *harness, g *rulesFile) {
			p := b.dialAs("billing")
			b.log.Set(false, fsm.ErrNotExecuted)
			p.send(acquire(2, "shared/x", 60, 60))
			time.Sleep(after)
			g.write("clients: {billing: {secrets: SECRET(billing), acquire: [billing/]}}")
			g.reloader.Look()
			b.log.Set(false, nil)
			p.next(wire.OpRefused, 2)
		})
	}
}

// Removing one revoked waiter must not grant a just-expired key to the next revoked waiter.
func TestRulesChangeAsALeaseRunsOut(t *testing.T) {
	withRules(t, matrixRules, nil, func(b *harness, g *rulesFile) {
		p := b.dialAs("billing")
		p.send(acquire(2, "billing/q", 0, 1), acquire(3, "billing/q", 60, 60), acquire(4, "billing/q", 60, 60))
		p.next(wire.OpAcquired, 2)
		b.srv.cfg.Access.OnChange(func() {
			b.srv.do(func() {
				for d := time.Duration(0); d < 2*time.Second; d += time.Millisecond { // one jump would count as a process pause
					b.srv.q.advanceClock(sameTime(b.srv.mono() + d))
				}
				// The lease has run out, but its expiry is not proposed yet.
				b.srv.q.rejectForbiddenWaiters()
			})
		})
		g.write("clients: {billing: {secrets: SECRET(billing), acquire: [billing/a]}}")
		g.reloader.Look()
		p.next(wire.OpRefused, 3)
		p.next(wire.OpRefused, 4)
	})
}

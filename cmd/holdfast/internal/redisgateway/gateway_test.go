package redisgateway

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestCommands(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.play(`
			GET k -> $-1
			SET k a NX PX 30000 -> +OK
			SET k a NX PX 30000 -> $-1
			SET k b nx ex 30 GET -> $a
			TTL k -> :30
			SET k a XX EX 60 -> +OK
			SET k b IFEQ b EX 90 -> $-1
			TTL k -> :60
			SET k a IFEQ a EX 20 -> +OK
			TTL k -> :20
			DELEX k IFEQ b -> :0
			DELEX k IFNE a -> :0
			SELECT 2 -> +OK
			SET k c NX PX 10 -> +OK
			TTL k -> :1
			SELECT 0 -> +OK
			HELLO 3 -> %7 $server $redis…
			GET k -> $a
			DELEX k IFEQ a -> :1
			GET k -> _
			WATCH k -> +OK
			MULTI -> +OK
			SETNX k a -> +QUEUED
			EXPIRE k 30 -> +QUEUED
			EXEC -> *2 :1 :1
			WATCH k -> +OK`)
		g.dial().play("DEL k -> :1\nSET k a NX EX 30 -> +OK")
		p.play("MULTI -> +OK\nDEL k -> +QUEUED\nEXEC -> _\nEXISTS k -> :1")
		for _, text := range []string{"", "\xff\n%41\x00", "k#redis-db2", "%FF"} {
			p.want("+OK", "SET", text, text, "NX", "EX", "30")
			p.want("$"+text, "GET", text)
			g.dial().want(":1", eval(checkDelete, text, text)...)
		}
	})
}

func TestRefusalsChangeNothing(t *testing.T) {
	cfg := virtual.Config{Nodes: 1, Tune: func(c *node.Config) { c.FrontEnd.MaxLease = time.Hour }}
	virtual.Run(t, cfg, func(t *testing.T, c *virtual.Cluster) {
		p := startGateway(t, c, "gateway", Config{}).dial()
		p.want("+OK", "SET", "held", "a", "NX", "EX", "30")
		for _, command := range []string{
			"SET k a", "SET k a PX 5000", "SETEX k 5 a", "SET k a NX", "SETNX k a", "SET held a NX", "SET k a NX EX 3601",
			"SET k a NX EX 86401", "SET k a NX EXAT 99999999999", "MSET k a", "DEL held k", "MGET held k", "HSET k f v", "LPUSH k v",
			"ZADD k 1 v", "PUBLISH k v", "SUBSCRIBE k", "INCR k", "FLUSHALL", "PERSIST held", "EXPIRE held 3601",
			"PEXPIRE held 9223372036854775807", "SET held b XX EX 30", "SET held a XX", "WATCH held k", "EVAL redis.call('del',KEYS[1],KEYS[2]) 2 held k",
			"SET " + strings.Repeat("k", 513) + " a NX EX 5", "SET k " + strings.Repeat("a", 1019) + " NX EX 5",
		} {
			p.want("-HOLDFAST …", strings.Fields(command)...)
		}
		p.want("-HOLDFAST …", eval(`redis.call("del", KEYS[1]) pcall(redis.pcall, "publish", "c", "m") return 1`, "held")...)
		p.want("-HOLDFAST …", eval(`return redis.call("set", KEYS[1], "a")`, "k")...)
		p.want("-HOLDFAST …", eval(`redis.call("del", KEYS[1]) return redis.call("set", KEYS[1], "a", "keepttl")`, "held")...)
		p.play(`
			UNWATCH -> +OK
			MULTI -> +OK
			DEL held -> +QUEUED
			DEL k -> +QUEUED
			EXEC -> -HOLDFAST using several keys…
			MULTI -> +OK
			DEL held -> +QUEUED
			INCR k -> -HOLDFAST INCR is not supported: ` + purpose + `
			EXEC -> -EXECABORT…
			CONFIG GET x -> -ERR unknown command 'CONFIG', with args beginning with: 'GET' 'x' (` + purpose + `)
			CLIENT TRACKING ON -> -ERR unknown subcommand…
			EXISTS k -> :0
			GET held -> $a
			TTL held -> :30`)
	})
}

func TestNativeClients(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		p, native := g.dial(), c.Client()
		p.play("CLIENT SETNAME billing -> +OK\nSET k a NX EX 30 -> +OK")
		if _, err := native.TryAcquire(t.Context(), "k"); !errors.Is(err, client.ErrTimeout) {
			t.Errorf("a native acquire of a gateway's lock: %v", err)
		}
		holders, err := native.Holders(t.Context(), "k")
		check(t, err)
		host, _, _ := strings.Cut(p.LocalAddr().String(), ":")
		if h := holders.List[0]; h.Label != host+"/billing (redis)" || h.Value != "redis:a" {
			t.Errorf("the holder is %+v", h)
		}
		for i, option := range []client.AcquireOption{client.WithValue("a"), client.WithShared()} {
			key := fmt.Sprint("native", i)
			l, err := native.Acquire(t.Context(), key, option)
			check(t, err)
			p.want("$-1", "SET", key, "a", "NX", "EX", "30")
			p.want(fmt.Sprint("$holdfast:", l.Token()), "GET", key)
			p.want(":0", eval(checkDelete, key, "a")...)
			p.want("-HOLDFAST the key is held by a native…", "DEL", key)
			p.want("-HOLDFAST the key is held by a native…", "PEXPIRE", key, "1000")
			check(t, l.Release(t.Context()))
		}
	})
}

// withSecrets describes a node that knows the secrets "one" and "two".
func withSecrets(t *testing.T) virtual.Config {
	rules := filepath.Join(t.TempDir(), "access.yaml")
	check(t, os.WriteFile(rules, fmt.Appendf(nil, "clients:\n  billing: {secrets: [\"sha256:%x\"], acquire: [jobs/]}\n"+
		"  mail: {secrets: [\"sha256:%x\"], acquire: [jobs/]}\n", sha256.Sum256([]byte("one")), sha256.Sum256([]byte("two"))), 0o600))
	access, err := (&secure.Reloader{Log: slog.New(slog.DiscardHandler)}).Access(rules)
	check(t, err)
	return virtual.Config{Nodes: 1, Tune: func(c *node.Config) { c.FrontEnd.Access, c.FrontEnd.PlainSecrets = access, true }}
}

func TestAuthentication(t *testing.T) {
	virtual.Run(t, withSecrets(t), func(t *testing.T, c *virtual.Cluster) {
		g := startGateway(t, c, "gateway", Config{PlainSecrets: true})
		g.dial().play("SET jobs/a a NX EX 30 -> -NOAUTH…\nAUTH three -> -WRONGPASS…")
		g.dial().play(`
			AUTH one -> +OK
			SET jobs/a a NX EX 30 -> +OK
			SET other a NX EX 30 -> -NOPERM…
			GET other -> -NOPERM…
			SELECT 1 -> +OK
			SET jobs/a a NX EX 30 -> +OK`)
		g.dial().play(`
			HELLO 3 AUTH billing two -> %7…
			DEL jobs/a -> -NOPERM…
			SET jobs/a a XX EX 2 -> -NOPERM…
			SET jobs/a a XX EX 60 -> -NOPERM…
			TTL jobs/a -> :30`)
		if g, _ := c.Leader().Parts().Cluster.Table().Lookup("jobs/a"); g.Identity != "billing" {
			t.Errorf("the grant is %+v", g)
		}
		startGateway(t, c, "strict", Config{}).dial().want("-HOLDFAST the password was sent over an unencrypted…", "AUTH", "one")
		private := startGateway(t, c, "private", Config{Private: true, PlainSecrets: true})
		known, idle := private.dial(), private.dial()
		known.play("GET jobs/a -> -NOAUTH…\nHELLO 3 -> -NOAUTH…\nAUTH one -> +OK")
		if got := idle.receive(); got != hungUp {
			t.Errorf("a connection that does not authenticate: %s", got)
		}
		time.Sleep(time.Second)
		known.want(":1", "DEL", "jobs/a")
	})
}

// ioredis pipelines its handshake, and reports the first reply only once it has all of them.
func TestNothingRunsAfterAFailedPassword(t *testing.T) {
	later := [][]string{
		{"CLIENT", "SETINFO", "LIB-NAME", "ioredis"}, {"AUTH", "one"}, {"HELLO", "3", "AUTH", "default", "one"},
		{"DEL", "jobs/held"}, {"SET", "jobs/free", "a", "NX", "EX", "60"}, {"PING"},
	}
	for _, tc := range []struct {
		login  []string
		outage bool
		reply  string
	}{
		{[]string{"AUTH", "three"}, false, "-WRONGPASS…"},
		{[]string{"AUTH", ""}, false, "-WRONGPASS…"},
		{[]string{"HELLO", "3", "AUTH", "default", "three"}, false, "-WRONGPASS…"},
		{[]string{"HELLO", "3", "AUTH", "default", "two"}, true, "-TRYAGAIN…"},
	} {
		virtual.Run(t, withSecrets(t), func(t *testing.T, c *virtual.Cluster) {
			g := startGateway(t, c, "gateway", Config{PlainSecrets: true})
			p := g.dial()
			p.play("AUTH one -> +OK\nSET jobs/held a NX EX 60 -> +OK")
			if tc.outage {
				c.Leader().Kill()
			}

			batch := frame(tc.login...)
			for _, command := range later {
				batch = append(batch, frame(command...)...)
			}
			_, _ = p.Write(batch)
			for i := range 1 + len(later) {
				if got := p.receive(); !matches(got, tc.reply) {
					t.Errorf("%q: reply %d is %q, want %q", tc.login, i, got, tc.reply)
				}
			}

			// A driver's commands can also arrive one by one, but they do not keep the connection open.
			failed := time.Now()
			p.want(tc.reply, "AUTH", "one")
			for matches(p.do("PING"), tc.reply) && time.Since(failed) < time.Second {
				time.Sleep(100 * time.Millisecond)
			}
			if got := p.receive(); got != hungUp || time.Since(failed) >= time.Second {
				t.Errorf("%q: got %q after %v, want the end of the connection", tc.login, got, time.Since(failed))
			}

			if tc.outage {
				c.Nodes[0].Start()
				c.WaitReady()
			}
			g.dial().play("AUTH one -> +OK\nGET jobs/held -> $a\nGET jobs/free -> $-1")
		})
	}
}

func TestFloodAfterAFailedPasswordEnds(t *testing.T) {
	virtual.Run(t, withSecrets(t), func(t *testing.T, c *virtual.Cluster) {
		p := startGateway(t, c, "gateway", Config{PlainSecrets: true}).dial()
		_, _ = p.Write(slices.Repeat(frame("AUTH", "three"), 1000))
		replies := 0
		for matches(p.receive(), "-WRONGPASS…") {
			replies++
		}
		if replies > 100 {
			t.Errorf("got %d replies", replies)
		}
	})
}

func TestScriptMayDeclareMoreKeysThanItUses(t *testing.T) {
	const (
		// node-redis-warlock passes the TTL and the value as keys.
		touch    = `if redis.call("GET", KEYS[1]) ~= KEYS[3] then return 0 end return redis.call("SET", KEYS[1], KEYS[3], "PX", KEYS[2], "XX")`
		takeBoth = `redis.call("SET", KEYS[1], "a", "PX", 60000) redis.pcall("SET", KEYS[2], "a", "PX", 60000) return 1`
		dropBoth = `return redis.call("DEL", KEYS[1], KEYS[2])`
		refused  = "-HOLDFAST using several keys…"
	)
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p := g.dial()
		p.want("+OK", "SET", "k", "a", "NX", "EX", "5")
		p.want(":0", "EVAL", touch, "3", "k", "90000", "b")
		p.want("+OK", "EVAL", touch, "3", "k", "60000", "a")
		p.want(refused, "EVAL", takeBoth, "2", "x", "y")
		p.want(refused, "EVAL", takeBoth, "2", "x", "k")
		p.want(refused, "EVAL", dropBoth, "2", "k", "x")
		p.wantTTL("k", time.Minute)
		p.play("GET x -> $-1\nGET y -> $-1")
		p.want("$a", "EVAL", `return redis.call("GET", KEYS[2])`, "2", "x", "k")
		p.want("-HOLDFAST a script may use only…", eval(`return redis.call("GET", "k")`, "x")...)
	})
}

func TestUncheckedPasswordDoesNotBorrowTheGatewaysIdentity(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1, TLS: true}, func(t *testing.T, c *virtual.Cluster) {
		g := startGateway(t, c, "gateway", Config{Private: true, PlainSecrets: true})
		if err := g.Ready(t.Context()); err != errUnchecked {
			t.Errorf("a gateway that can serve no one reports %v", err)
		}
		g.dial().play("AUTH anything -> -HOLDFAST the cluster checks no secrets…\nSET k a NX EX 5 -> -HOLDFAST the cluster checks no secrets…")
	})
}

func TestRoutes(t *testing.T) {
	manual, err := os.ReadFile("../../../../docs/reference/metrics.md")
	check(t, err)
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		get := func(path string, want int) string {
			w := httptest.NewRecorder()
			if g.Handler().ServeHTTP(w, httptest.NewRequest("GET", path, nil)); w.Code != want {
				t.Errorf("%s: %d %s", path, w.Code, w.Body)
			}
			return w.Body.String()
		}
		g.dial().play("SET k a NX EX 5 -> +OK\nINCR k -> -HOLDFAST…")
		metrics := get("/metrics", 200)
		for _, want := range []string{`{result="ok"} 1`, `{result="refused"} 1`, "redis_connections 1", "redis_callers 1"} {
			if !strings.Contains(metrics, want+"\n") {
				t.Errorf("the metrics lack %s", want)
			}
		}
		for _, name := range regexp.MustCompile(`TYPE (holdfast_\w+)`).FindAllStringSubmatch(metrics, -1) {
			if !strings.Contains(string(manual), "`"+name[1]+"`") {
				t.Errorf("the manual lacks %s", name[1])
			}
		}
		get("/readyz", 200)
		c.Leader().Kill()
		get("/readyz", 503)
		get("/livez", 200)
		g.dial().want("-TRYAGAIN…", "SET", "k", "a", "NX", "EX", "5")
		time.Sleep(callerIdleTimeout + time.Second)
		if n := g.callers.count(); n != 1 {
			t.Errorf("%v callers remain, want the one that is connected", n)
		}
	})
}

func TestDefaultTTL(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, c *virtual.Cluster, g *gateway) {
		strict, p := g.dial(), startGateway(t, c, "lenient", Config{DefaultTTL: time.Hour}).dial()
		for _, command := range [][]string{{"SET", "k", "a", "NX"}, {"SETNX", "k", "a"}, eval(`return redis.call("setnx", KEYS[1], "a")`, "k")} {
			if got := strict.do(command...); !strings.Contains(got, "--default-ttl") {
				t.Errorf("%q: got %q", command, got)
			}
			p.do(command...)
			p.wantTTL("k", time.Hour)
			p.want(":1", "EXPIRE", "k", "10")
			p.wantTTL("k", 10*time.Second)
			p.play("DEL k -> :1\nSET k a -> -HOLDFAST…")
		}
	})
}

func TestExpiryAtATimeOfDay(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		p := g.dial()
		for _, form := range []struct {
			set, expire string
			number      func(time.Time) int64
		}{{"EXAT", "EXPIREAT", time.Time.Unix}, {"PXAT", "PEXPIREAT", time.Time.UnixMilli}} {
			now := time.Now().Truncate(time.Second)
			in := func(d time.Duration) string { return strconv.FormatInt(form.number(now.Add(d)), 10) }
			p.want("-HOLDFAST the expiry time passed…", "SET", "k", "a", "NX", form.set, in(-time.Second))
			p.want("+OK", "SET", "k", "a", "NX", form.set, in(time.Minute))
			p.wantTTL("k", time.Until(now.Add(time.Minute))+virtual.Prompt)
			p.want(":1", form.expire, "k", in(time.Hour))
			p.want("-HOLDFAST the expiry time passed…", form.expire, "k", in(-time.Second))
			p.wantTTL("k", time.Until(now.Add(time.Hour))+virtual.Prompt)
			p.play(form.expire + " k 1 -> :1\nGET k -> $-1")
		}
	})
}

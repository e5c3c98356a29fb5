package redisgateway

import (
	"bufio"
	"bytes"
	"fmt"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

var hostileScripts = []string{
	`while true do end`,
	`::again:: goto again`,
	`while true do pcall(function() while true do end end) end`,
	`local function f() return f() end return f()`,
	`local function f() return 1 + f() end return f()`,
	`local function f() pcall(f) pcall(f) end f()`,
	`local s = "x" while true do s = s .. s end`,
	`local s = ARGV[1] return ` + strings.Repeat("s..", 90) + "s",
	`local t = {} while true do t[#t + 1] = ARGV[1]:upper() end`,
	`local t = {} while true do t = {t} t[256] = 1 end`,
	`local t = {} while true do t = {t} t.x = 1 t[0.5] = 1 end`,
	`local t = {} for i = 1, 1e9 do t[6e7 + i] = 1 table.insert(t, 6e7, 1) end`,
	`local t = {} while true do t = {t, unpack(t, 1, 900)} end`,
	`local t = {} while true do t = {t, pcall(function() return t.none[ARGV[1]] end)} end`,
	`while true do pcall(unpack, {}, 1, 1e9) end`,
	`local s = "e" for i = 1, 16 do s = s .. s end while true do tonumber(s) end`,
	`local function f(...) return f(1, ...) end f()`,
	`local t = {} t[1], t[2] = t, t return t`,
	`local t = {ARGV[1]} for i = 1, 7 do t = {t, t, t, t, t, t, t, t} end return t`,
	`return string.rep("x", 1e9)`, `return ("x"):rep(1e9)`, `return string.format("%999999999d", 1)`,
	`return ARGV[1]:find(".-.-.-.-.-y")`,
	"return " + strings.Repeat("{", 8000) + strings.Repeat("}", 8000),
	"return " + strings.Repeat("1+", 8000) + "1",
	"return {" + strings.Repeat("function()end,", 1000) + "}",
	"--" + strings.Repeat("x", maxScriptBytes),
	`return io.open("/dev/null")`, `return os.getenv("HOME")`, `return require("os")`, `return dofile("/dev/null")`,
	`return loadstring("return 1")()`, `return load`, `return debug`, `return package`, `return _G`, `return getfenv(0)`,
	`return getmetatable("")`, `return setmetatable({}, {})`, `return rawset`, `return coroutine`, `return channel`, `print(1)`,
	`return redis.call("get", "other")`, `return redis.pcall("get", KEYS[1] .. "x")`,
	`redis.call("get", KEYS[1]) redis.call("select", 1) return redis.call("get", KEYS[1])`,
	`redis.call = function() return 1 end`, `redis = nil`, `leftover = 1`, `string.sub = nil`, `("").sub = nil`, `tonumber = nil`,
}

// runAlone runs a script that has first taken its key, and returns the reply and the bytes that it allocated.
func runAlone(s *Server, script string) (r reply, op wire.Op, allocated uint64) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	v := scope{}.tryOn(s.eval([]string{"eval", script, "1", "k", strings.Repeat("a", 8<<10)}), lock{})
	runtime.ReadMemStats(&after)
	return v.reply, v.op, after.TotalAlloc - before.TotalAlloc
}

const maxRunGarbage = 64 << 20

// checkIntact fails if an earlier script has damaged an interpreter.
func checkIntact(t *testing.T, s *Server) {
	for range cap(s.lua) {
		if r, op, _ := runAlone(s, `redis.call("set", KEYS[1], ("ab"):sub(2), "px", tonumber("5")) return string.sub("ab", 2)`); r != "b" || op != wire.OpAcquire {
			t.Fatalf("the next script got %v", r)
		}
	}
}

func TestHostileScripts(t *testing.T) {
	s := New(Config{})
	for _, script := range hostileScripts {
		r, op, allocated := runAlone(s, script)
		if text := appendReply(nil, r, false); text[0] != '-' || op != 0 || allocated > maxRunGarbage {
			t.Errorf("%.80s: %.100q after allocating %d bytes", script, text, allocated)
		}
	}
	checkIntact(t, s)
}

// Few steps can take seconds if each reads a long string, and other connections wait for the interpreter.
func TestLongStringsCostSteps(t *testing.T) {
	s := New(Config{})
	for _, tc := range []struct {
		setup, arg string
		refused    bool
	}{
		{`local s = ARGV[1]`, strings.Repeat("0", 1000), false},
		{`local s = ARGV[1]`, strings.Repeat("0", 16<<10), true},
		{`local s = "0" for i = 1, 14 do s = s .. s end`, "", true},
		{`local s = (function() return "` + strings.Repeat("0", 15<<10) + `" end)()`, "", true},
	} {
		v := scope{}.tryOn(s.eval([]string{"eval", tc.setup + ` for i = 1, 500 do local n = s + s end`, "0", tc.arg}), lock{})
		if refused := strings.Contains(string(v.refused), "steps"); refused != tc.refused {
			t.Errorf("%.60s with %d bytes: got %v", tc.setup, len(tc.arg), v.reply)
		}
	}
}

func FuzzScript(f *testing.F) {
	for _, script := range append(hostileScripts[:3:3], checkDelete, takeIfFree, takeOrRenew, `return {1, "a" .. 2, {ok = "x"}, {err = "y"}}`) {
		f.Add(script)
	}
	s := New(Config{})
	f.Fuzz(func(t *testing.T, script string) {
		r, op, allocated := runAlone(s, script)
		_, refused := r.(refusal)
		if n := len(appendReply(nil, r, true)); allocated > maxRunGarbage || n > 2*maxFrame || refused && op != 0 {
			t.Errorf("allocated %d bytes, for a reply of %d and operation %q", allocated, n, op)
		}
		checkIntact(t, s)
	})
}

// FuzzCommand checks that what the parser accepts is bounded, survives a round trip, and can be executed.
func FuzzCommand(f *testing.F) {
	for _, seed := range []string{"PING\r\n", "*0\r\n", "*1\r\n*1\r\n", "*1\r\n$-1\r\n", "getrange k -5 9\n", string(frame("SET", "\xff", "", "NX", "PX", "5"))} {
		f.Add([]byte(seed))
	}
	c := &conn{srv: New(Config{})}
	f.Fuzz(func(t *testing.T, data []byte) {
		args, err := readCommand(bufio.NewReaderSize(bytes.NewReader(data), bufferSize))
		if err != nil || len(args) == 0 {
			return
		}
		again, err := readCommand(bufio.NewReaderSize(bytes.NewReader(frame(args...)), bufferSize))
		if err != nil || !slices.Equal(args, again) || len(args) > maxArgs || len(strings.Join(args, "")) > maxFrame {
			t.Fatalf("%q became %q, %v", args, again, err)
		}
		args[0] = strings.ToLower(args[0])
		if p, _ := c.compile(args[0], args); p != nil {
			for _, l := range []lock{{}, otherHolder} {
				v := scope{}.tryOn(p, l)
				appendReply(nil, v.reply, false)
			}
		}
	})
}

func FuzzNames(f *testing.F) {
	f.Add("k#redis-db1", "k", uint8(1))
	f.Add("%FF", "\xff", uint8(0))
	f.Add("\n\ufffd", "", uint8(0))
	f.Fuzz(func(t *testing.T, a, b string, db uint8) {
		if back, err := url.PathUnescape(escapeBinary(a)); err != nil || back != a {
			t.Errorf("%q came back as %q, %v", a, back, err)
		}
		key := clusterKey(int(db), b)
		if len(key) <= wire.MaxKeyLen && wire.ValidKey(key) != nil || (a != b || db != 0) && clusterKey(0, a) == key {
			t.Errorf("%q is invalid, or also the key of %q", key, a)
		}
	})
}

func TestBadConnections(t *testing.T) {
	withGateway(t, 1, func(t *testing.T, _ *virtual.Cluster, g *gateway) {
		bystander := g.dial()
		for _, input := range []string{
			"*99999999\r\n", "*1\r\n$999999999\r\n", strings.Repeat("*1\r\n", 10_000), strings.Repeat("x", 100_000), "*1\r\n$-5\r\n",
			"*x\r\n", "*1\r\n$1\r\nab\r\n", "POST / HTTP/1.1\r\n\r\nSET k a NX EX 5\r\n",
			string(frame("ECHO", strings.Repeat("x", maxFrame/2), strings.Repeat("x", maxFrame/2))),
		} {
			p := g.dial()
			_, _ = p.Write([]byte(input))
			if got, then := p.receive(), p.receive(); !matches(got, "-ERR Protocol error…") || then != hungUp {
				t.Errorf("%.40q: got %q, then %q", input, got, then)
			}
		}

		unfinished := g.dial()
		_, _ = unfinished.Write([]byte("*2\r\n$4\r\nECHO"))
		if got := unfinished.receive(); got != hungUp {
			t.Errorf("an unfinished command: %q", got)
		}

		deaf, began := g.dial(), time.Now()
		check(t, deaf.SetWriteDeadline(began.Add(time.Minute)))
		for echo, err := frame("ECHO", strings.Repeat("x", 30_000)), error(nil); err == nil; {
			_, err = deaf.Write(echo)
		}
		if took := time.Since(began); took > writeTimeout+time.Second {
			t.Errorf("a caller that does not read was closed after %v", took)
		}

		for flood := range 5 {
			p := g.dial()
			for i := range maxLoadsPerConn {
				p.want("$…", "SCRIPT", "LOAD", fmt.Sprintf("return %d + %d", flood, i))
			}
			p.want("-HOLDFAST a connection may load…", "SCRIPT", "LOAD", "return")
		}
		if n := len(g.scripts.young) + len(g.scripts.old); n > 2*scriptGeneration {
			t.Errorf("%d scripts are cached", n)
		}
		bystander.want(":1", eval(takeIfFree, "k", "a", "5000")...)
	})
}

func TestConnectionLimit(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		g := startGateway(t, c, "gateway", Config{MaxConnections: 1})
		g.dial().want("+PONG", "PING")
		if got := g.dial().receive(); got != "-ERR max number of clients reached" {
			t.Errorf("got %q", got)
		}
	})
}

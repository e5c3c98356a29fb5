//go:build integration

package redisgateway

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

var (
	firstSeed = flag.Int("seed", 0, "first seed of TestAgreesWithRedis")
	seeds     = flag.Int("seeds", 8, "number of random sequences in TestAgreesWithRedis")
)

// shapes has a script for each way in which a known library acquires, extends, inspects or releases a lock.
var shapes = []string{
	checkDelete, checkExpire, checkOwner, takeIfFree, takeOrRenew,
	`if redis.call("get", KEYS[1]) ~= ARGV[1] then return 0 end
	 local left = redis.call("pttl", KEYS[1])
	 redis.call("pexpire", KEYS[1], "37000" + left) return 1`,
	`local holder = redis.call("GET", KEYS[1])
	 if holder == false then return -1 elseif holder ~= ARGV[1] then return 0 end return redis.call("UNLINK", KEYS[1])`,
	`local list = {} for _, k in ipairs(KEYS) do table.insert(list, k) table.insert(list, ARGV[1]) end
	 if redis.call("msetnx", unpack(list)) == 0 then
		if redis.call("getrange", KEYS[1], 0, tonumber("1") - 1) ~= string.sub(ARGV[1], 1, 1) then return false end
		redis.call("mset", unpack(list))
	 end
	 redis.call("pexpire", KEYS[1], ARGV[2]) return redis.status_reply("OK")`,
	`local values = redis.call("mget", unpack(KEYS)) if values[1] ~= ARGV[1] then return false end return redis.call("pexpire", KEYS[1], ARGV[2])`,
	`for i, v in ipairs(redis.call("mget", KEYS[1])) do if v == ARGV[1] then return redis.call("del", KEYS[i]) end end`,
	`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("set", KEYS[1], ARGV[1], "PX", ARGV[2]) end return nil`,
	`if redis.call("exists", KEYS[1]) == 0 or redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("set", KEYS[1], ARGV[1], "PX", ARGV[2]) end`,
	`pcall(function() redis.call("SELECT", 1) end) if redis.pcall("get", KEYS[1]) == ARGV[1] then return redis.pcall("del", KEYS[1]) end return 0`,
	`if redis.call("setnx", KEYS[1], ARGV[1]) == 1 then return redis.call("pexpire", KEYS[1], ARGV[2]) end return 0`,
	`return {redis.call("get", KEYS[1]), 2.9, "n" .. 1.5 .. #ARGV, true, {redis.call("type", KEYS[1])}, nil, 5}`,
	`return type(redis.pcall("pexpire", KEYS[1], "soon").err)`,
	`redis.call("set", KEYS[1], ARGV[1], "NX", "PX", ARGV[2]) return redis.call("set", KEYS[1], "x", "NX", "XX")`,
	`local n = 0 local function add() n = n + 1 end local ok, why = pcall(error, "no") add() return {n, tostring(ok), why, pcall(math.max, 1, 2)}`,
	`return {tonumber("1e3"), tonumber("0x1e"), tonumber(" 12 "), tostring(tonumber("e"))}`,
	`return redis.error_reply("BUSYLOCK held")`, `error("no")`, `return 1 +`,
}

// commands are templates: K is a key, V a value, MS and S a TTL, and N a small number.
var commands = []string{
	"SET K V NX PX MS", "set K V ex S nx", "SET K V NX PX MS GET", "SET K V XX PX MS", "SET K V XX KEEPTTL", "SET K V NX XX", "SET K V NX PX",
	"SET K V NX EX S PX MS", "SET K V NX PX 0", "SET K V NX EX 1.5", "SET K V NX EX +5", "SET K", "GET K", "GET K K", "MGET K", "GETDEL K",
	"DEL K", "UNLINK K", "EXISTS K", "TYPE K", "STRLEN K", "GETRANGE K N N", "GETRANGE K a 1", "TTL K", "PTTL K", "PEXPIRE K MS", "EXPIRE K S",
	"PEXPIRE K MS GT", "PEXPIRE K MS LT", "EXPIRE K S NX", "EXPIRE K S XX", "EXPIRE K S GT LT", "EXPIRE K S NOW", "PEXPIRE K 0", "EXPIRE K -1",
	"SELECT 0", "SELECT 1", "SELECT x", "PING", "PING V", "ECHO V", "EXEC", "DISCARD", "UNWATCH", "CLIENT GETNAME", "EVAL return -1", "EVAL return 1",
	"EVALSHA ffffffffffffffffffffffffffffffffffffffff 0", "NOSUCH a b",
	"WATCH K; GET K; MULTI; DEL K; EXEC", "WATCH K; PEXPIRE K MS; MULTI; DEL K; EXEC", "WATCH K; MULTI; PEXPIRE K MS; GET K; EXEC",
	"MULTI; SETNX K V; EXPIRE K S; EXEC", "MULTI; DEL K; GET; EXEC", "MULTI; MULTI; DEL K; DISCARD", "MULTI; EXPIRE K x; GET K; EXEC",
}

// sequence generates steps. Each is one command, or a few that end with a transaction.
type sequence struct {
	*rand.Rand
	prefix string
	ttls   []int // distinct and far apart, so that no comparison depends on timing
}

func (s *sequence) seconds() int {
	s.ttls = append(s.ttls[1:], s.ttls[0])
	return 600 + 100*s.ttls[0]
}

func (s *sequence) next() (step [][]string) {
	key := s.prefix + []string{"k", "\xff\n"}[s.IntN(2)]
	value := []string{"a", "a", "b", "", "a\x00\r\n\xfe%"}[s.IntN(5)]
	if s.IntN(5) < 2 {
		script, ttl := shapes[s.IntN(len(shapes))], strconv.Itoa(s.seconds()*1000)
		if s.IntN(2) == 0 {
			return [][]string{eval(script, key, value, ttl)}
		}
		return [][]string{{"SCRIPT", "LOAD", script}, {"EVALSHA", scriptSHA(script), "1", key, value, ttl}}
	}
	for command := range strings.SplitSeq(commands[s.IntN(len(commands))], ";") {
		args := strings.Fields(command)
		for i, word := range args {
			ttl := s.seconds()
			fill := map[string]string{"K": key, "V": value, "S": strconv.Itoa(ttl), "MS": strconv.Itoa(ttl * 1000), "N": strconv.Itoa(s.IntN(13) - 6)}
			if text, ok := fill[word]; ok {
				args[i] = text
			}
		}
		step = append(step, args)
	}
	return step
}

// agree reports whether two replies are the same, but for the time that has passed and the wording of a script's error.
func agree(command, got, want string) bool {
	a, _ := strconv.Atoi(strings.TrimPrefix(got, ":"))
	b, _ := strconv.Atoi(strings.TrimPrefix(want, ":"))
	slack := map[string]int{"TTL": 15, "PTTL": 15_000}[command]
	scripted := strings.HasPrefix(command, "EVAL") || command == "SCRIPT"
	return strings.TrimSuffix(got, "("+purpose+")") == want || a > 0 && b > 0 && max(a-b, b-a) < slack ||
		scripted && strings.HasPrefix(got, "-ERR ") && strings.HasPrefix(want, "-ERR ")
}

func TestAgreesWithRedis(t *testing.T) {
	redisServer, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip(err)
	}
	port := testport.Reserve(t, 1)
	clustertest.StartProcess(t, nil, redisServer, "--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--save", "", "--dir", t.TempDir())
	dev := clustertest.StartProcess(t, nil, clustertest.Binary(t), "dev", "--throwaway", "--redis")
	var printed []string
	clustertest.Eventually(t, func() error {
		if printed = regexp.MustCompile(`REDIS_URL=redis://(\S+)\n`).FindStringSubmatch(dev.Out.String()); printed == nil {
			return errors.New("no URL yet: " + dev.Err.String())
		}
		return nil
	})
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			ours, theirs := dialReal(t, printed[1]), dialReal(t, testport.Addr(port))
			for _, p := range []*peer{ours, theirs} {
				p.do("HELLO", strconv.Itoa(2+seed%2))
			}
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			compare(t, &sequence{random, fmt.Sprint(seed, "/"), random.Perm(700)}, ours, theirs)
		})
	}
}

func compare(t *testing.T, s *sequence, ours, theirs *peer) {
	const steps = 400
	refused := 0
	for i := range steps {
		for _, args := range s.next() {
			got := ours.do(args...)
			if matches(got, "-HOLDFAST the value of a held lock cannot be changed…") { // Redis must not execute it either
				refused++
				continue
			}
			if want := theirs.do(args...); !agree(args[0], got, want) {
				t.Fatalf("step %d, %q:\ngateway: %q\nRedis:   %q", i, args, got, want)
			}
		}
	}
	if refused > steps/10 {
		t.Errorf("%d of %d steps were refused", refused, steps)
	}
}

func dialReal(t testing.TB, addr string) *peer {
	var conn net.Conn
	clustertest.Eventually(t, func() (err error) {
		conn, err = net.Dial("tcp", addr)
		return err
	})
	return newPeer(t, conn)
}

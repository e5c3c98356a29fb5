//go:build integration && nightly

package main

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// compareBriefly runs one short round. It fails the test if a request failed or a pattern does not match
// the output, in which runs of spaces are collapsed.
func compareBriefly(t *testing.T, args string, patterns ...string) {
	t.Helper()
	out := run(t, compare, strings.Fields("-rounds 1 -duration 100ms -warmup 20ms "+args)...)
	out = regexp.MustCompile(" +").ReplaceAllString(out, " ")
	if strings.Contains(out, "(!)") {
		t.Error("requests failed")
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("the output does not match %s", pattern)
		}
	}
}

const figure = `\d[\d,.]*`

func TestCompareHoldfast(t *testing.T) {
	t.Parallel()
	compareBriefly(t, "-parts rows -rows 2x8,4x1/1 -systems holdfast,bolt,tls -node-flags-b --max-batch-ops=4",
		`\| holdfast \| holdfast B \| holdfast, bolt \| holdfast, TLS \| B / holdfast \|`,
		`\| 2 x 8( \| `+figure+`){5} \|`, `\| 4 x 1, one key( \| `+figure+`){5} \|`)
}

func TestCompareGateway(t *testing.T) {
	t.Parallel()
	compareBriefly(t, "-parts rows -rows 1x1 -systems holdfast,gateway", `\| 1 x 1( \| `+figure+`){2} \|`)
}

func TestCompareFailover(t *testing.T) {
	t.Parallel()
	compareBriefly(t, "-parts failover -systems holdfast", `\| holdfast \| `+figure+` ms`)
}

func TestCompareOthers(t *testing.T) {
	t.Parallel()
	for system, program := range map[string]string{
		"redis": "redis-server", "redis-tls": "redis-server", "redis-fsync": "redis-server",
		"etcd": "etcd", "zookeeper": "/usr/share/zookeeper/bin/zkServer.sh",
	} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(program); err != nil {
				t.Skip(err)
			}
			compareBriefly(t, "-parts rows,libraries -rows 2x4,3x1/1 -systems "+system,
				`\| 2 x 4 \| `+figure, `\| 8 on 2 clients \| `+figure, `\| 3 on one key, held 1 ms \| `+figure)
		})
	}
}

func TestRenewals(t *testing.T) {
	t.Parallel()
	d := deployHoldfast(t, loopback())
	defer d.remove()
	// A busy machine may fall short of the rate, which is reported as an error beside the figures.
	if f, err := d.renewals(t.Context(), 200, 0, renewalPeriod); f[renewalsPerSecond] <= 0 || f[coreShare] <= 0 {
		t.Errorf("got %v, %v; want renewals and CPU time", f, err)
	}
}

// networkOrSkip returns a delayedNetwork, or skips the test if this machine cannot create one.
func networkOrSkip(t *testing.T, roundTrip time.Duration) *network {
	t.Helper()
	n, remove, err := delayedNetwork(roundTrip)
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) || errors.Is(err, exec.ErrNotFound) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(remove)
	return n
}

// Every acquire must cross the delayed network twice: from the client to the leader, and on to a follower.
func TestDelayedNetwork(t *testing.T) {
	t.Parallel()
	const roundTrip = 4 * time.Millisecond
	d := deployHoldfast(t, networkOrSkip(t, roundTrip))
	defer d.remove()
	if f, err := d.floor(t.Context()); err != nil || min(f[clientRoundTrip], f[peerRoundTrip]) < millis(roundTrip) {
		t.Errorf("floor: got %v, %v; want round trips of at least %v", f, err, roundTrip)
	}
	if f, err := d.measure(t.Context(), single, 0, 100*time.Millisecond); err != nil || f[acquireP50] < 2*millis(roundTrip) {
		t.Errorf("got %v, %v; want an acquire to take at least %v", f, err, 2*roundTrip)
	}
}

// scriptedConn discards requests and delivers fixed replies.
type scriptedConn struct {
	net.Conn
	replies io.Reader
}

func (c scriptedConn) Read(p []byte) (int, error) { return c.replies.Read(p) }
func (scriptedConn) Write(p []byte) (int, error)  { return len(p), nil }

func TestRawGeneratorCountsOnlySuccesses(t *testing.T) {
	reply := func(op wire.Op, attempt uint64) string {
		frame, err := wire.AppendReply(nil, &wire.Reply{Op: op, Owner: 1<<32 | attempt, Token: '\n'})
		if err != nil {
			t.Fatal(err)
		}
		return string(frame)
	}
	pair := reply(wire.OpAcquired, 1) + reply(wire.OpReleased, 1)
	// Each script has one successful pair, then a failure.
	for name, script := range map[string]string{
		"holdfast busy":        pair + reply(wire.OpBusy, 2),
		"holdfast moved":       pair + reply(wire.OpMoved, 2),
		"holdfast not held":    pair + reply(wire.OpAcquired, 2) + reply(wire.OpNotHeld, 2),
		"holdfast stale reply": pair + pair,
		"redis taken":          "+OK\r\n:1\r\n$-1\r\n:1\r\n",
		"redis not held":       "+OK\r\n:1\r\n+OK\r\n:0\r\n",
		"redis error":          "+OK\r\n:1\r\n+OK\r\n-NOSCRIPT\r\n",
	} {
		for _, replies := range []io.Reader{strings.NewReader(script), iotest.OneByteReader(strings.NewReader(script))} {
			conn := rawConn{scriptedConn{replies: replies}, holdfastCodec{}}
			if strings.HasPrefix(name, "redis") {
				conn.codec = &redisCodec{}
			}
			var m meter
			callers := newCallers(single)
			conn.drive(t.Context(), &m, callers)
			if pairs := callers[0].pairs.Load(); pairs != 1 || m.err() == nil || errors.Is(m.err(), io.EOF) {
				t.Errorf("%s: got %d pairs and the error %v, want 1 pair and a rejected reply", name, pairs, m.err())
			}
		}
	}
}

func TestTablesHaveMediansAndMarkFailures(t *testing.T) {
	c := comparison{systems: []entry{{id: "holdfast"}, {id: "etcd"}}, rows: []row{single}}
	for _, perSecond := range []float64{1, 290, 9000} {
		c.add(cell{"holdfast", partRows, single}, figures{pairsPerSecond: perSecond}, nil)
	}
	c.add(cell{"etcd", partRows, single}, figures{pairsPerSecond: 100}, errors.New("timeout"))
	got := strings.Join(c.rowTable(pairsPerSecond)[1], ", ")
	if want := "1 x 1, 290, 100 (!)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCompareRejectsBadSelections(t *testing.T) {
	for args, want := range map[string]string{
		"-parts row":                      "choose from rows,",
		"-systems consul":                 "choose from holdfast,",
		"-rows 0x1":                       "such as 256x1",
		"-rows 2x2/1":                     "one lock per connection",
		"-holdfast-b /no/such/file":       "holdfast B",
		"-systems tls -parts failover":    "nothing was measured",
		"-systems etcd -etcd /no/such/it": "no system that is installed",
	} {
		var out bytes.Buffer
		err := compare(t.Context(), append([]string{"-holdfast", holdfastPath}, strings.Fields(args)...), &out, io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) || out.Len() > 0 {
			t.Errorf("%s: got the error %v and %d bytes of output, want %q and none", args, err, out.Len(), want)
		}
	}
}

func TestCompareFleet(t *testing.T) {
	t.Parallel()
	compareBriefly(t,
		"-parts fleet -systems holdfast -fleet 4 -fleet-pause 200ms -fleet-events kill,restart -fleet-balancer",
		`\| holdfast \| kill \| `+figure+` ms, 0 locks lost, [1-9]\d* elections`,
		`\| restart \|.* all served after `+figure,
		`\| restart \|.* 0 grants expired, a dead holder's key free after `+figure)
}

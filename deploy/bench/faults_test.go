//go:build integration && nightly

package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// The faults must take effect, or every system would seem to withstand them.
func TestFaultsTakeEffect(t *testing.T) {
	n, remove, err := faultyNetwork(time.Millisecond)
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) || errors.Is(err, exec.ErrNotFound) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	defer remove()
	s := setup{dir: t.TempDir(), port: 32_100}
	d, err := deploy(t.Context(), entry{id: "holdfast", path: holdfastPath, system: &holdfast{}}, &s, n)
	if err != nil {
		t.Fatal(err)
	}
	defer d.remove()
	for i := range members {
		slowFsync(t.Context(), d, i)
	}
	conn, err := d.system.(replicated).connectAll(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.close()
	start := time.Now()
	if err := lockOnce(t.Context(), conn.locker(), "key"); err != nil || time.Since(start) < 300*time.Millisecond {
		t.Errorf("two commits on slow disks took %v: %v", time.Since(start), err)
	}
	d.servers[0].unplugged.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := d.client.dial(ctx, d.addr(0, 0)); !errors.Is(err, context.DeadlineExceeded) && !os.IsTimeout(err) {
		t.Errorf("dialing a silent host: %v", err)
	}
}

func TestFaultTable(t *testing.T) {
	faults, err := parseFaults("kill, FSYNC follower")
	if err != nil || len(faults) != 5 {
		t.Fatalf("%d faults, %v", len(faults), err)
	}
	c := comparison{parts: []string{partFaults}, faults: faults, systems: []entry{{id: "a", parts: allParts}, {id: "b", parts: allParts}}}
	c.add(cell{"a", "faults kill", row{}}, figures{failoverGap: 20}, nil)
	c.add(cell{"a", "faults fsync", row{}}, figures{healthyRate: 200, pairsPerSecond: 190, slowTime: 3.5}, nil)
	c.add(cell{"b", "faults fsync", row{}}, figures{healthyRate: 100, pairsPerSecond: 3, slowTime: 5}, nil)
	var got []string
	for _, line := range c.faultTable()[1:] {
		got = append(got, line[1:]...)
	}
	if got, want := strings.Join(got, " | "), "20.0 ms | - | 190 of 200, after 3.5 s | 3.00 of 100"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

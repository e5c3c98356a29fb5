//go:build integration

package tests

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

var sizing = flag.Int("sizing", 0, "hold this many locks and print each node's memory and disk use, for docs/performance.md")

// TestSizing prints each node's memory and disk use while many locks are held, for capacity planning:
// go test -tags integration -run Sizing -args -sizing 1000000
func TestSizing(t *testing.T) {
	if *sizing == 0 {
		t.Skip("only with -sizing")
	}
	dir := t.TempDir()
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.Command("sh", "-c", "tail -n 60 "+dir+"/*/log").CombinedOutput()
			t.Logf("%s", out)
		}
	})
	base := 17420
	dev := []string{"dev", "--base-port", strconv.Itoa(base), "--data-dir", dir, "--"}
	clustertest.StartProcess(t, nil, program(t), append(dev, relaxedFlags...)...)
	addr := func(node, port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(base+10*node+port)) }
	ctx := context.Background()
	var cl *client.Client
	eventually(t, func() (err error) {
		cl, err = client.Open(ctx, []string{addr(0, 0), addr(1, 0), addr(2, 0)})
		return err
	})
	defer cl.Close()
	measure := func(held int) {
		t.Helper()
		for i := range 3 {
			page, err := fetch("http://" + addr(i, 2) + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			value := func(name string) float64 {
				v, _ := strconv.ParseFloat(regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(page)[1], 64)
				return v
			}
			role := "follower"
			if value("holdfast_leader") == 1 {
				role = "leader"
			}
			note("%8d locks held: %-8s %5.0f MiB resident, %5.0f MiB on disk", held, role, value("process_resident_memory_bytes")/(1<<20), diskUsage(t, filepath.Join(dir, fmt.Sprint("n", i+1))))
		}
	}
	measure(0)
	var next atomic.Int64
	var all sync.WaitGroup
	begin := time.Now()
	for range 512 {
		all.Go(func() {
			for n := next.Add(1); n <= int64(*sizing); n = next.Add(1) {
				if _, err := cl.Acquire(ctx, fmt.Sprint("account/", n), client.WithoutRenewal(), client.WithLease(client.MaxLease)); err != nil {
					t.Errorf("lock %d: %v", n, err)
					return
				}
			}
		})
	}
	all.Wait()
	note("%8d locks acquired in %v", *sizing, time.Since(begin).Round(time.Millisecond))
	measure(*sizing)
}

// diskUsage returns the total size of the files under dir, in MiB.
func diskUsage(t *testing.T, dir string) float64 {
	t.Helper()
	var sum int64
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			var info fs.FileInfo
			if info, err = d.Info(); err == nil {
				sum += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed by a compaction during the walk
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return float64(sum) / (1 << 20)
}

//go:build integration && linux

package clustertest

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// httpTarget is a server of BenchmarkHTTP.
type httpTarget struct {
	name    string
	cluster *Cluster // nil for the bound
	addr    string   // of the bound
}

// A poster sends one caller's requests, and returns the body of each response.
type poster func(path, body string) ([]byte, error)

// BenchmarkHTTP compares the lock+unlock rate of 64 HTTP callers with that of the last release, and with the bound that
// HTTP itself sets: a net/http server that sends a constant. It also reports the CPU time per pair of the cluster's
// three nodes together and of the callers; for the bound, the latter includes the server. The servers take turns,
// and each figure is the median of the rounds, whose number is -benchtime, such as 3x.
func BenchmarkHTTP(b *testing.B) {
	last := lastRelease(b)
	targets := []httpTarget{startHTTPTarget(b, "tree", ""), startHTTPTarget(b, last.String(), last.binary(b))}
	constant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"token":"1"}`)
	}))
	defer constant.Close()
	targets = append(targets, httpTarget{name: "bound", addr: constant.Listener.Addr().String()})

	b.Run("callers=client", func(b *testing.B) { compareHTTP(b, targets, clientPoster) })
	b.Run("callers=sockets", func(b *testing.B) { compareHTTP(b, targets, socketPoster) })
}

func startHTTPTarget(b *testing.B, name, program string) httpTarget {
	c := newCluster(b, &Cluster{HTTP: true}, 3)
	for _, n := range c.Nodes {
		n.Program = program
	}
	c.Start()
	c.WaitReady()
	return httpTarget{name: name, cluster: c}
}

// measure runs the callers once, and returns the figures by their units.
func (target httpTarget) measure(b *testing.B, dial func(string) (poster, func(), error)) map[string]float64 {
	var pids []int
	commits := func() float64 { return 0 }
	if c := target.cluster; c != nil {
		leader := c.WaitReady()
		target.addr = leader.HTTP
		for _, n := range c.Nodes {
			pids = append(pids, n.proc.PID())
		}
		commits = func() float64 {
			status, err := leader.Status()
			if err != nil {
				b.Fatal(err)
			}
			return float64(status.CommitIndex)
		}
	}
	index, nodes, callers, start := commits(), cpuMicros(b, pids...), cpuMicros(b, os.Getpid()), time.Now()
	pairs := lockOverHTTP(b, target.addr, dial)
	figures := map[string]float64{"pairs/s": pairs / time.Since(start).Seconds(), "callers-µs/pair": (cpuMicros(b, os.Getpid()) - callers) / pairs}
	if target.cluster != nil {
		figures["nodes-µs/pair"], figures["ops/entry"] = (cpuMicros(b, pids...)-nodes)/pairs, 2*pairs/(commits()-index)
	}
	return figures
}

func compareHTTP(b *testing.B, targets []httpTarget, dial func(addr string) (poster, func(), error)) {
	figures := map[string][]float64{}
	for b.Loop() {
		for _, target := range targets {
			for unit, value := range target.measure(b, dial) {
				figures[target.name+"-"+unit] = append(figures[target.name+"-"+unit], value)
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range figures {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}

// lockOverHTTP runs the callers for 2 s, each on a key of its own, and returns the number of pairs.
func lockOverHTTP(b *testing.B, addr string, dial func(string) (poster, func(), error)) float64 {
	var pairs atomic.Int64
	var callers sync.WaitGroup
	end := time.Now().Add(2 * time.Second)
	for i := range 64 {
		post, hangUp, err := dial(addr)
		if err != nil {
			b.Error(err)
			break
		}
		callers.Go(func() {
			defer hangUp()
			for time.Now().Before(end) {
				var grant struct{ Token string }
				body, err := post("/v1/acquire", fmt.Sprintf(`{"key":"bench/%d","lease":15}`, i))
				if err = errors.Join(err, json.Unmarshal(body, &grant)); err == nil {
					_, err = post("/v1/release", fmt.Sprintf(`{"key":"bench/%d","token":%q}`, i, grant.Token))
				}
				if err != nil {
					b.Error(err)
					return
				}
				pairs.Add(1)
			}
		})
	}
	callers.Wait()
	return float64(pairs.Load())
}

// clientPoster uses Go's HTTP client, as an application would.
func clientPoster(addr string) (poster, func(), error) {
	caller := &http.Client{Transport: &http.Transport{}}
	return func(path, body string) ([]byte, error) {
		return readOK(caller.Post("http://"+addr+path, "application/json", strings.NewReader(body)))
	}, caller.CloseIdleConnections, nil
}

// socketPoster writes to a socket, as a load generator would, which leaves more of the machine to the nodes.
func socketPoster(addr string) (poster, func(), error) {
	conn, err := net.Dial("tcp", addr)
	in := bufio.NewReader(conn)
	return func(path, body string) ([]byte, error) {
		const request = "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
		if _, err := fmt.Fprintf(conn, request, path, addr, len(body), body); err != nil {
			return nil, err
		}
		return readOK(http.ReadResponse(in, nil))
	}, func() { conn.Close() }, err
}

func readOK(resp *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", resp.Status, body)
	}
	return body, err
}

// cpuMicros returns the user and system time that the processes have used.
func cpuMicros(t testing.TB, pids ...int) (total float64) {
	const microsPerTick, utime = 1e6 / 100, 11 // its index after the program's name
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			t.Fatal(err)
		}
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		var user, system float64
		if _, err := fmt.Sscan(fields[utime]+" "+fields[utime+1], &user, &system); err != nil {
			t.Fatal(err)
		}
		total += (user + system) * microsPerTick
	}
	return total
}

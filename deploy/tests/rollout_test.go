//go:build integration && nightly

package tests

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const (
	clusterDNSCache = 30 * time.Second // CoreDNS, as Kubernetes configures it
	hostsFileCache  = 5 * time.Second  // Go rereads /etc/hosts no more often than this
)

var dnsCache = flag.Duration("dns-cache", hostsFileCache, "how long TestRolloutWithStaleDNS serves old addresses; in Kubernetes it is 30s")

// staleDNS gives each pod its own view of the pods' addresses, in a file that is mounted as /etc/hosts.
type staleDNS struct {
	s   *podSet
	dir string

	mu    sync.Mutex
	views [3][3]string // by viewer, then by pod
}

func (d *staleDNS) file(viewer int) string { return filepath.Join(d.dir, d.s.pod(viewer)) }

// publish makes viewer resolve pod to ip.
func (d *staleDNS) publish(viewer, pod int, ip string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.views[viewer][pod] = ip
	var text strings.Builder
	for i, ip := range d.views[viewer] {
		fmt.Fprintf(&text, "%-15s %s.%s\n", ip, d.s.pod(i), d.s.set.Spec.ServiceName)
	}
	// The length is constant, so the file is overwritten and a reader never finds it empty.
	f, err := os.OpenFile(d.file(viewer), os.O_WRONLY|os.O_CREATE, 0o644)
	if err == nil {
		defer f.Close()
		_, err = f.WriteString(text.String())
	}
	if err != nil {
		d.s.t.Error(err)
	}
}

// readyDelay returns the readiness delay in the set's template.
func (s *podSet) readyDelay() time.Duration {
	for _, pair := range podEnv(s.t, s.set, s.pod(0)) {
		if text, ok := strings.CutPrefix(pair, "HOLDFAST_READY_DELAY="); ok {
			d, err := time.ParseDuration(text)
			if err != nil {
				s.t.Fatal(err)
			}
			return d
		}
	}
	return 0
}

// TestRolloutWithStaleDNS stops each pod as soon as the previous one passes its readiness probe, under load.
// Every pod returns at a new address, and DNS is at its worst: the leader sees the address first, so the pod
// catches up early, while the other follower and the clients keep the old one for the whole cache time. The
// manifest's readiness delay is shortened by as much as the cache time is.
//
// It runs alone: while one pod is down, a stall of either other node costs the leader its lease.
func TestRolloutWithStaleDNS(t *testing.T) {
	s := newPodSet(t, render(t, "kubernetes/plain").set)
	next, dns := s.fixAddresses(), &staleDNS{s: s, dir: t.TempDir()}
	ips := []string{next(), next(), next()}
	for viewer := range ips {
		for pod, ip := range ips {
			dns.publish(viewer, pod, ip)
		}
	}
	s.options = func(i int) []string { return []string{"--ip", ips[i], "--volume", dns.file(i) + ":/etc/hosts:ro"} }
	s.env = relaxedTimeouts
	s.scale(3)
	s.env = append(slices.Clone(s.env), fmt.Sprint("HOLDFAST_READY_DELAY=", max(0, s.readyDelay()-clusterDNSCache+*dnsCache)))

	clients := &fleet{t: t, ips: maps.Clone(s.ips)}
	endLoad := startLoad(t, clients, s.endpoints())
	var expiring sync.WaitGroup
	defer expiring.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i := 2; i >= 0; i-- {
		s.remove(i)
		leader := s.awaitServingLeader(i)
		ip := next()
		ips[i] = ip
		dns.publish(i, i, ip)
		dns.publish(leader, i, ip)
		expiring.Go(func() {
			// The cache time counts from here, so that neither Docker's speed nor the leader's affects the result.
			awaitFollowing(ctx, ip)
			time.Sleep(*dnsCache - hostsFileCache)
			dns.publish(3-i-leader, i, ip)
			time.Sleep(hostsFileCache)
			clients.mu.Lock()
			defer clients.mu.Unlock()
			clients.ips[s.host(i)] = ip
		})
		s.create(i)
		s.awaitProbes(i, s.set.Spec.Template.Spec.Containers[0].ReadinessProbe)
		// Clients can retry through a short cache time, so their failures alone would not show an early probe.
		clients.mu.Lock()
		stale := clients.ips[s.host(i)] != ip
		clients.mu.Unlock()
		if stale {
			t.Errorf("%s is ready while clients have its old address", s.pod(i))
		}
	}
	note("%s: DNS cache of %v: %s", t.Name(), *dnsCache, endLoad())
}

// awaitFollowing returns when the node at ip, which may not have started yet, knows a leader, or ctx ends.
func awaitFollowing(ctx context.Context, ip string) {
	dialer := net.Dialer{Timeout: 500 * time.Millisecond} // an unused address does not refuse connections
	cl := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dialer.DialContext}}
	var st adminapi.Status
	for tick := time.Tick(100 * time.Millisecond); st.Leader.Node == "" && ctx.Err() == nil; <-tick {
		if resp, err := cl.Get("http://" + ip + ":7422/v1/status"); err == nil {
			_ = json.NewDecoder(resp.Body).Decode(&st)
			resp.Body.Close()
		}
	}
}

// awaitServingLeader returns the pod that leads while another is stopped.
func (s *podSet) awaitServingLeader(stopped int) (leader int) {
	s.t.Helper()
	eventually(s.t, func() error {
		for leader = range s.size {
			if leader == stopped {
				continue
			}
			if code, _ := s.get(s.host(leader), "/v1/leader", nil); code == http.StatusOK {
				return nil
			}
		}
		return fmt.Errorf("no leader after %s stopped", s.pod(stopped))
	})
	return leader
}

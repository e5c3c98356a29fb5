package rollout

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// Plan is a change to a StatefulSet.
type Plan struct {
	Cluster  string   // the cluster's name after the change
	Nodes    []string // the pods after the change, by ordinal
	Restarts bool     // the change replaces them
}

// Resolver looks up a host name, as [net.Resolver.LookupHost] does.
type Resolver func(ctx context.Context, host string) ([]string, error)

const (
	requestTimeout = 3 * time.Second // for one lookup or request
	pollInterval   = time.Second

	// How long a verdict must stand before Check returns it.
	settleTime  = 4 * time.Second  // a rollout in progress stops its next pod within a probe period
	outageTime  = 15 * time.Second // an election ends, and a network plugin admits the caller's new pod
	restartTime = 45 * time.Second // a restarted node passes its ready delay
)

// pod is what the check knows of one pod.
type pod struct {
	adminclient.NodeStatus
	lookup error // nil if the pod exists
	ready  bool
}

// verdict is the result of one look at the pods.
type verdict struct {
	text    string
	refused bool
	wait    time.Duration
}

// Check returns a description of why the plan is safe, or an error that says why it is not. endpoints are the
// admin addresses of all pods that the set can have, by ordinal, and at least those of the plan.
// Each is tried with each of the clients, because a rollout may be turning TLS on or off.
//
// A cluster without a leader has no quorum to lose, so a change that may repair it is allowed.
func Check(ctx context.Context, plan Plan, endpoints []string, resolve Resolver, clients ...func() *adminclient.Client) (string, error) {
	start := time.Now()
	since := start
	last := verdict{}
	for {
		pods := make([]pod, len(endpoints))
		var wg sync.WaitGroup
		for i, addr := range endpoints {
			wg.Go(func() { pods[i] = observe(ctx, addr, resolve, clients) })
		}
		wg.Wait()
		if err := ctx.Err(); err != nil {
			return "", err
		}
		v := plan.judge(pods)
		if v.wait != last.wait {
			since = time.Now()
		}
		last = v
		if time.Since(since) >= v.wait || (time.Since(start) >= 2*restartTime && v.wait != settleTime) {
			if v.refused {
				return "", errors.New(v.text)
			}
			return v.text, nil
		}
		time.Sleep(pollInterval)
	}
}

func lookup(ctx context.Context, resolve Resolver, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	host, _, _ := net.SplitHostPort(addr)
	_, err := resolve(ctx, host)
	return err
}

func observe(ctx context.Context, addr string, resolve Resolver, clients []func() *adminclient.Client) (p pod) {
	p.Address = redact.URL(addr)
	p.lookup = lookup(ctx, resolve, addr)
	if p.lookup != nil {
		return p
	}
	for _, client := range clients {
		c := client()
		c.Endpoints = []string{addr}
		p.NodeStatus = c.Statuses(ctx, requestTimeout)[0]
		if p.Responded() {
			p.ready, _, _ = c.Ready(ctx, addr, requestTimeout)
		}
		if !p.Refused {
			break
		}
	}
	return p
}

func (plan Plan) judge(pods []pod) verdict {
	var best *pod // the node with the latest membership
	for i, p := range pods {
		if !p.Responded() {
			continue
		}
		if p.Cluster != plan.Cluster {
			return verdict{refused: true, text: fmt.Sprintf("%s belongs to cluster %s, and a cluster's name cannot change to %s: keep the name",
				p.Address, escape.Text(p.Cluster), plan.Cluster)}
		}
		if len(p.Members) > 0 && (best == nil || p.newerThan(*best)) {
			best = &pods[i]
		}
	}
	if best == nil {
		return plan.judgeUnknown(pods)
	}
	var surplus []string
	for _, m := range best.Members {
		if !slices.Contains(plan.Nodes, m.Node) {
			surplus = append(surplus, escape.Text(m.Node))
		}
	}
	slices.Sort(surplus)
	slices.Reverse(surplus)
	switch {
	case len(surplus) > 0 && best.HasLeader():
		return verdict{refused: true, text: fmt.Sprintf("the cluster has %d members, and %d pods would leave it without %s: "+
			"keep their pods, or first run \"holdfast member remove NODE\" for each, in the pod %s",
			len(best.Members), len(plan.Nodes), strings.Join(surplus, " and "), plan.Nodes[0])}
	case len(surplus) > 0 && plan.stopped(pods) != nil:
		return verdict{refused: true, wait: outageTime, text: fmt.Sprintf("the cluster has no leader, and needs %s to elect one: "+
			"repair it with all its pods, and then scale down", strings.Join(surplus, " and "))}
	case !best.HasLeader():
		return verdict{wait: outageTime, text: "the cluster has no leader, so it has no quorum to lose"}
	case !plan.Restarts:
		return verdict{text: "every member keeps its pod"}
	}
	return plan.judgeRestarts(pods, best.Members)
}

func (p pod) newerThan(other pod) bool {
	switch {
	case p.HasLeader() != other.HasLeader():
		return p.HasLeader()
	case p.AppliedIndex != other.AppliedIndex:
		return p.AppliedIndex > other.AppliedIndex
	}
	return p.IsLeader()
}

// stopped returns the first existing pod that the plan would delete for good, or nil.
func (plan Plan) stopped(pods []pod) *pod {
	for i := len(plan.Nodes); i < len(pods); i++ {
		if pods[i].lookup == nil {
			return &pods[i]
		}
	}
	return nil
}

// judgeUnknown judges the plan when no node reports any members.
func (plan Plan) judgeUnknown(pods []pod) verdict {
	if p := plan.stopped(pods); p != nil {
		return verdict{refused: true, wait: outageTime, text: fmt.Sprintf("no node reports the cluster's members, so %s may be one%s: "+
			"repair the cluster with all its pods, and then scale down", p.Address, p.cause())}
	}
	v := verdict{text: "no pod is running"}
	for _, p := range pods {
		var dns *net.DNSError
		if p.lookup == nil {
			return verdict{wait: outageTime, text: "no node reports the cluster's members, so the cluster is taken to be down" + p.cause()}
		} else if !errors.As(p.lookup, &dns) || !dns.IsNotFound {
			v.wait = outageTime // DNS itself may be unreachable for now
		}
	}
	return v
}

func (p pod) cause() string {
	if p.Error == "" {
		return ""
	}
	return " (" + p.Error + ")"
}

// judgeRestarts finds the rollout's worst moment, which is when the highest running voter stops. By then, the
// controller has waited for the pods above it, but those below it that are down still are.
func (plan Plan) judgeRestarts(pods []pod, members []adminapi.Member) verdict {
	voters := 0
	first := ""
	var down []string
	for i, node := range slices.Backward(plan.Nodes) {
		if !slices.ContainsFunc(members, func(m adminapi.Member) bool { return m.Node == node && m.Voter }) {
			continue
		}
		voters++
		switch {
		case first == "" && pods[i].HasLeader(): // it counts toward the quorum, even during its ready delay
			first = node
		case first != "" && !pods[i].ready:
			down = append(down, node)
		}
	}
	if voters < 3 {
		return verdict{text: "a cluster of fewer than three voters is unavailable while a node restarts"}
	}
	if left := voters - len(down) - 1; left < quorum(voters) {
		return verdict{refused: true, wait: restartTime, text: fmt.Sprintf("restarting %s would leave %d of %d voters, which is no quorum (not ready: %s): "+
			"repair those first, or wait until the current rollout has finished; if this change is the repair, set check.quorum=false",
			first, left, voters, strings.Join(down, ", "))}
	}
	return verdict{wait: settleTime, text: fmt.Sprintf("every member keeps its pod, and a quorum of the %d voters stays up during the rollout", voters)}
}

func quorum(voters int) int { return voters/2 + 1 }

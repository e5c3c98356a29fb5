package rotation

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// balancerTime is how long an address is tried. It may be that of a load balancer, which has yet to notice the new
// leader or picks a node at random.
const balancerTime = 4 * time.Second

// address is one that a node advertises.
type address struct {
	flag, addr string
	probe      func(ctx context.Context, addr string) error
}

// checkAddresses tries the addresses that the leader advertises. It describes those that lead to another node, and those
// that cannot be checked from here.
func checkAddresses(ctx context.Context, o *adminclient.Client, leader adminclient.NodeStatus) (wrong string, unchecked []string) {
	member, err := memberState(ctx, o, leader.Node)
	if err != nil {
		return "", []string{fmt.Sprintf("the addresses of %s were not checked: %v", leader.Node, err)}
	}

	prober := o.LeaderProber(leader)
	addresses := []address{{"--advertise-client-addr", member.ClientAddr, prober.ClientPort}}
	if member.HTTPAddr != "" {
		addresses = append(addresses, address{"--advertise-http-addr", member.HTTPAddr, prober.HTTPPort})
	}
	if member.AdminAddr != "" && !isPerMachine(member.AdminAddr, member) { // as it is by default
		addresses = append(addresses, address{"--advertise-admin-addr", member.AdminAddr, prober.AdminPort})
	}

	results := make([]error, len(addresses))
	var wg sync.WaitGroup
	for i, a := range addresses {
		wg.Go(func() { results[i] = a.check(ctx, member) })
	}
	wg.Wait()

	var faults []string
	for i, a := range addresses {
		switch err := results[i]; {
		case errors.Is(err, adminclient.ErrOtherNode):
			faults = append(faults, fmt.Sprintf("its %s %s leads to another node: correct it, and restart %s", a.flag, a.addr, leader.Node))
		case err != nil:
			unchecked = append(unchecked, fmt.Sprintf("%s %s of %s cannot be checked from here: %v", a.flag, a.addr, leader.Node, err))
		}
	}
	return strings.Join(faults, "; "), unchecked
}

// check returns nil as soon as the address leads to the leader.
func (a address) check(ctx context.Context, member adminapi.MemberState) (worst error) {
	if isPerMachine(a.addr, member) {
		return errors.New("it is a loopback address, which clients on other machines cannot use")
	}

	ctx, cancel := context.WithTimeout(ctx, balancerTime)
	defer cancel()
	for {
		err := a.probe(ctx, a.addr)
		if err == nil {
			return nil
		}
		if worst == nil || errors.Is(err, adminclient.ErrOtherNode) {
			worst = err
		}
		if !sleep.For(ctx, adminclient.RetryInterval/2) {
			return worst
		}
	}
}

// isPerMachine reports whether a member's address means something else on each machine of its cluster.
func isPerMachine(addr string, member adminapi.MemberState) bool {
	return isLoopback(addr) && !isLoopback(member.PeerAddr)
}

func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

func memberState(ctx context.Context, o *adminclient.Client, node string) (adminapi.MemberState, error) {
	ctx, cancel := context.WithTimeout(ctx, warnings.Timeout)
	defer cancel()
	members, err := o.Members(ctx)
	if err != nil {
		return adminapi.MemberState{}, err
	}

	for _, m := range members.Members {
		if m.Node == node && m.Voter && m.Problem == "" {
			return m, nil
		}
	}
	return adminapi.MemberState{}, errors.New("it does not answer")
}

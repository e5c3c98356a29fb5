package adminclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// through returns the prefix of the paths that a node relays to a member.
func through(member string) string { return "/nodes/" + url.PathEscape(member) }

// MemberStatuses is Statuses for Endpoints that are only a guess. If a node responds, the result describes its
// cluster: it has the other members too, and lacks the endpoints at which there is no member. peers has the peer
// address of the member that is expected at each endpoint.
func (c *Client) MemberStatuses(ctx context.Context, peers []string, timeout time.Duration) []NodeStatus {
	guessed := c.Statuses(ctx, timeout)
	if OnlyRefusals(guessed) {
		return slices.DeleteFunc(guessed, func(s NodeStatus) bool { return !s.Refused })
	}
	i := slices.IndexFunc(guessed, func(s NodeStatus) bool { return s.Responded() && len(s.Members) > 0 })
	if i < 0 {
		return guessed
	}
	local := guessed[i]
	var statuses []NodeStatus
	missing := slices.Clone(local.Members)
	for i, s := range guessed {
		before := len(missing)
		missing = slices.DeleteFunc(missing, func(m adminapi.Member) bool {
			return (s.Responded() && s.sameCluster(local) && m.Incarnation == s.Incarnation) || (!s.Responded() && m.PeerAddr == peers[i])
		})
		if s.Responded() || s.Refused || len(missing) < before {
			statuses = append(statuses, s)
		}
	}
	return append(statuses, c.relayedStatuses(ctx, local.Endpoint, missing, timeout)...)
}

// VoterStatuses returns the status of each voter, through another node if it does not respond at Endpoints.
func (c *Client) VoterStatuses(ctx context.Context, timeout time.Duration) (statuses []NodeStatus, err error) {
	nodes, err := c.UsableNodes(ctx)
	if err != nil {
		return nil, err
	}

	via := nodes[max(slices.IndexFunc(nodes, NodeStatus.HasLeader), 0)]
	var missing []adminapi.Member
	for _, m := range via.Members {
		i := slices.IndexFunc(nodes, func(s NodeStatus) bool { return s.Incarnation == m.Incarnation })
		switch {
		case !m.Voter:
		case i >= 0:
			statuses = append(statuses, nodes[i])
		default:
			missing = append(missing, m)
		}
	}
	return append(statuses, c.relayedStatuses(ctx, via.Endpoint, missing, timeout)...), nil
}

// relayedStatuses fetches the status of members through the node at addr.
func (c *Client) relayedStatuses(ctx context.Context, addr string, members []adminapi.Member, timeout time.Duration) []NodeStatus {
	get := func(path string, into any) error {
		ctx, cancel := withResponseTimeout(ctx, timeout)
		defer cancel()
		return c.getJSON(ctx, addr, path, nil, into)
	}
	// The list of members has a member's role, or why it is unreachable.
	roster := sync.OnceValue(func() (all adminapi.Members) {
		_ = get("/v1/members", &all) // the member's own error is reported instead
		return all
	})
	statuses := make([]NodeStatus, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			s := &statuses[i]
			s.Endpoint = addr + through(m.Node)
			s.Address = redact.URL(s.Endpoint)
			status := new(adminapi.Status)
			err := get(through(m.Node)+"/v1/status", status)
			if err == nil && status.Incarnation == m.Incarnation {
				s.Status = status
				return
			}
			s.Member = &adminapi.MemberState{Member: m}
			s.Error = fmt.Sprint(err)
			for _, state := range roster().Members {
				if state.Incarnation != m.Incarnation {
					continue
				}
				s.Member = &state
				if state.Problem != "" {
					s.Error = fmt.Sprintf("%s: %s", m.PeerAddr, escape.Text(state.Problem))
				} else {
					s.Error = "only its role is known; for the rest, run this command on its host"
				}
			}
		})
	}
	wg.Wait()
	return statuses
}

// readMember fetches a JSON document from one member, through any node. Without a member, it calls read.
func (c *Client) readMember(ctx context.Context, member, path string, into any) error {
	if member == "" {
		return c.read(ctx, path, into)
	}
	nodes, err := c.UsableNodes(ctx)
	if err != nil {
		return err
	}
	via := nodes[max(slices.IndexFunc(nodes, func(s NodeStatus) bool { return s.Node == member }), 0)]
	if via.Node != member && !slices.ContainsFunc(via.Members, func(m adminapi.Member) bool { return m.Node == member }) {
		return Errorf(ErrUnavailable, "%q is not a member: see holdfast member list", member)
	}

	// Only the node on this machine may accept the sender, and a read is relayed at most once.
	var refusal error
	others := slices.DeleteFunc(nodes, func(s NodeStatus) bool { return s.Node == via.Node || s.isOutsider() })
	for _, s := range slices.Concat([]NodeStatus{via}, others) {
		err := c.readFrom(ctx, s.Endpoint, through(member)+path, into)
		if !errors.Is(err, ErrForbidden) {
			return err
		}
		refusal = cmp.Or(refusal, err)
	}
	return refusal
}

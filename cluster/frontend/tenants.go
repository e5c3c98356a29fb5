package frontend

import (
	"container/heap"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

// Identities share a node's sessions. A connection's identity is unknown when it is accepted, so a full node lets a few
// more connections authenticate. Each then displaces a session of the identity with the most, or is refused.

const (
	maxSpareSessions = 64
	// evictionSample is how many sessions are examined to find one that is not in use.
	evictionSample = 64
	// allHosts is the key of the pool that --max-sessions limits.
	allHosts = "*"
)

var errFull = errors.New("this client has its share of the sessions")

// sessionPool holds the authenticated sessions that count against one limit.
type sessionPool struct {
	size       int
	byIdentity map[string]*share
	bySize     shareHeap
}

// spare returns how many connections beyond the limit may authenticate at a time.
func (p sessionPool) spare() int { return min(p.size/4, maxSpareSessions) }

// victim returns the session that must make room for one of identity, or nil if that has its share already.
func (p sessionPool) victim(identity string) (victim *session) {
	// With a lead of only one session, the two identities would just trade places.
	if p.size == 0 || p.bySize[0].size() <= p.byIdentity[identity].size()+1 {
		return nil
	}

	// Take the least recently used of a sample of the largest share. A session in use is the last choice.
	seen := 0
	oldest := never
	for s := range p.bySize[0].sessions {
		usedAt := never
		if s.isIdle() && s.call.Load() == nil {
			usedAt = time.Duration(s.usedAt.Load())
		}
		if usedAt <= oldest {
			victim = s
			oldest = usedAt
		}

		seen++
		if seen == evictionSample {
			break
		}
	}
	return victim
}

// sessionPools has a pool for each source host, and one for allHosts. Server.mu guards it.
type sessionPools map[string]sessionPool

func (pools sessionPools) add(s *session, identity string) {
	s.pooledAs = identity
	for _, key := range s.limitKeys() {
		p := pools[key]
		if p.size == 0 {
			p.byIdentity = make(map[string]*share)
		}
		own := p.byIdentity[identity]
		if own == nil {
			own = &share{sessions: make(map[*session]struct{})}
			p.byIdentity[identity] = own
			heap.Push(&p.bySize, own)
		}

		own.sessions[s] = struct{}{}
		heap.Fix(&p.bySize, own.index)
		p.size++
		pools[key] = p
	}
}

// remove is idempotent.
func (pools sessionPools) remove(s *session) {
	for _, key := range s.limitKeys() {
		p := pools[key]
		own := p.byIdentity[s.pooledAs]
		if own == nil {
			return
		}
		if _, ok := own.sessions[s]; !ok {
			return
		}

		delete(own.sessions, s)
		heap.Fix(&p.bySize, own.index)
		if own.size() == 0 {
			heap.Remove(&p.bySize, own.index)
			delete(p.byIdentity, s.pooledAs)
		}

		p.size--
		pools[key] = p
		if p.size == 0 {
			delete(pools, key)
		}
	}
}

// limitKeys returns the keys under which s counts against --max-sessions-per-address and --max-sessions.
func (s *session) limitKeys() [2]string { return [...]string{hostOf(s.addr), allHosts} }

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// admitIdentity counts an authenticated session as identity's, or returns the limit that forbids it.
func (s *Server) admitIdentity(sess *session, identity string) error {
	if sess.pooledAs == identity {
		return nil
	}

	evict, err := s.joinPools(sess, identity)
	if err != nil {
		s.noteSessionLimit("refused a session", sess.addr, identity, err)
		return err
	}

	s.unauthenticated.Leave(sess.conn)
	if evict != nil {
		evict()
	}
	return nil
}

// joinPools adds a session to the pools of its identity. If that displaces another session, it returns a function
// that closes it, for the caller to run without s.mu.
func (s *Server) joinPools(sess *session, identity string) (evict func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if quota := s.cfg.Access.Quota(identity).Sessions; s.pools[allHosts].byIdentity[identity].size() >= quota {
		return nil, fmt.Errorf("this client has as many sessions on this node as it may (its quota of %d sessions in --access-file)", quota)
	}
	s.pools.remove(sess) // a secret may replace the identity of a certificate

	// The limit of the address applies if it is reached, and otherwise that of the node.
	pool := s.pools[allHosts]
	maxSize := s.cfg.MaxSessions
	limit := totalLimit
	if host := s.pools[hostOf(sess.addr)]; host.size >= s.maxPerHost {
		pool = host
		maxSize = s.maxPerHost
		limit = addressLimit
	}

	if pool.size >= maxSize {
		s.noteTurnedAway(limit) // this session or its victim
		victim := pool.victim(identity)
		full := fmt.Errorf("%w, and %s", errFull, limit.reason(&s.cfg))
		if victim == nil {
			return nil, full
		}

		s.pools.remove(victim)
		displaced := victim.pooledAs
		evict = func() {
			s.noteSessionLimit("closed a session to admit another identity", victim.addr, displaced, full)
			victim.abort()
		}
	}

	s.pools.add(sess, identity)
	return evict, nil
}

func (s *Server) noteSessionLimit(what, addr, identity string, why error) {
	s.stats.rejected.Add(1)
	if s.allowWarning() {
		s.log.Warn(what, "from", addr, "identity", identity, "reason", why)
	}
}

// applyIdentityLimits counts the session against the limits of its identity. At a limit it refuses the request, and
// the session.
func (s *session) applyIdentityLimits(req *wire.Request) error {
	err := s.srv.admitIdentity(s, s.identity)
	if err == nil {
		return nil
	}

	// A full node just closes the session of a client that does not subscribe, because clients of version 1 take every refusal
	// for permanent.
	subscribes := s.subscribed.Load() || req.Owner == wire.StandbyOwner
	if errors.Is(err, errFull) && !subscribes {
		return err
	}
	return s.refuse(&wire.Refusal{Code: wire.CodeSessionLimit, Owner: req.Owner, Reason: err.Error(), Fatal: true})
}

// Tenants returns what each identity of the access file uses of its quota.
func (s *Server) Tenants() (list []activity.Tenant) {
	if s.cfg.Access == nil {
		return nil
	}

	for _, identity := range s.cfg.Access.Identities() {
		quota := s.cfg.Access.Quota(identity)
		used := s.q.table.Usage(identity)
		s.mu.Lock()
		sessions := s.pools[allHosts].byIdentity[identity].size()
		s.mu.Unlock()
		list = append(list, activity.Tenant{
			Identity: identity,
			Grants:   activity.Use{Used: used.Grants, Quota: quota.Grants},
			Bytes:    activity.Use{Used: used.Bytes, Quota: quota.Bytes},
			Waiters:  activity.Use{Quota: quota.Waiters},
			Sessions: activity.Use{Used: sessions, Quota: quota.Sessions},
		})
	}

	// Add what only the sequencer knows: waiters, watchers and grants in flight.
	s.do(func() {
		for i := range list {
			if a := s.q.accounts[list[i].Identity]; a != nil {
				list[i].Bytes.Used += a.bytes
				list[i].Waiters.Used = a.waiters
			}
		}
	})
	return list
}

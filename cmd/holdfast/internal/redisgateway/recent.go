package redisgateway

import (
	"hash/maphash"
	"strings"
	"sync/atomic"
	"time"
)

// recentGrants remembers some of the grants that this gateway made or renewed, which saves most releases a read.
type recentGrants struct {
	seed        maphash.Seed
	slots       [8192]atomic.Pointer[recentGrant]
	newestToken atomic.Uint64 // tokens increase, so every grant up to this one has already been made
}

type recentGrant struct {
	key, value   string
	token, owner uint64
	conn         int64                     // the ID of the connection that acquired it; 0 if that is unknown
	expires      atomic.Pointer[time.Time] // unless another gateway has renewed it
	delivered    atomic.Bool               // its reply was sent, so it is no orphan
	renewed      atomic.Bool               // by this gateway
}

// slot returns the place of a key's grant. Keys can collide, so the grant there may be another key's.
func (r *recentGrants) slot(key string) *atomic.Pointer[recentGrant] {
	return &r.slots[maphash.String(r.seed, key)%uint64(len(r.slots))]
}

func (r *recentGrants) add(g *recentGrant, expires time.Time) {
	g.expires.Store(&expires)
	r.slot(g.key).Store(g)
	r.sawToken(g.token)
}

// forget drops a key's grant, unless that is newer than token.
func (r *recentGrants) forget(key string, token uint64) {
	slot := r.slot(key)
	if g := slot.Load(); g != nil && g.key == key && g.token <= token {
		slot.CompareAndSwap(g, nil)
	}
}

// sawToken raises newestToken to token.
func (r *recentGrants) sawToken(token uint64) {
	for newest := r.newestToken.Load(); token > newest; newest = r.newestToken.Load() {
		r.newestToken.CompareAndSwap(newest, token)
	}
}

// guess returns the likely state of a key: held by the remembered grant, with a placeholder TTL, or else free.
func (r *recentGrants) guess(key string) lock {
	if g := r.slot(key).Load(); g != nil && g.key == key {
		return lock{
			held: true, value: g.value, token: g.token, owner: g.owner,
			ttl: 1, expires: *g.expires.Load(), neverRenewed: !g.renewed.Load(),
		}
	}
	return lock{}
}

// renewed records that this gateway has renewed l, which may be another gateway's grant or have lost its slot.
func (r *recentGrants) renewed(key string, l lock, expires time.Time) {
	g := r.slot(key).Load()
	if g == nil || g.token != l.token {
		// If these are parts of longer strings, the entry must not keep those alive.
		g = &recentGrant{key: strings.Clone(key), value: strings.Clone(l.value), token: l.token, owner: l.owner}
		r.add(g, expires)
	}
	g.expires.Store(&expires)
	g.renewed.Store(true)
}

// regranted records that a connection has adopted l, which now has this token.
func (r *recentGrants) regranted(conn int64, key string, l lock, token uint64, expires time.Time) {
	g := &recentGrant{key: strings.Clone(key), value: strings.Clone(l.value), token: token, owner: l.owner, conn: conn}
	g.renewed.Store(true)
	r.add(g, expires)
}

func (r *recentGrants) acquiredBy(conn int64, key string, token uint64) bool {
	g := r.slot(key).Load()
	return g != nil && g.token == token && g.conn == conn
}

func (r *recentGrants) delivered(key string, token uint64) bool {
	g := r.slot(key).Load()
	return g != nil && g.token == token && g.delivered.Load()
}

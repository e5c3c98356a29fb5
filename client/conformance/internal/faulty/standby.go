package faulty

import (
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func (c *Client) spread() time.Duration { return millis(int(c.spreadMS.Load())) }

// keep makes s the standby session of its address if it can be one, and otherwise closes it.
func (c *Client) keep(s *session) {
	if !s.subscribed.Load() || s.former || c.has("drop-standbys") {
		s.reset()
		return
	}
	c.standbys.Store(s.addr, s)
	c.refilling.Do(func() { go c.refill() })
}

// standby returns the standby session of addr, or nil.
func (c *Client) standby(addr string) *session {
	if s, ok := c.standbys.Load(addr); ok && !s.(*session).retired.Load() && s != c.current.Load() {
		return s.(*session)
	}
	return nil
}

func (c *Client) refill() {
	for !c.has("no-refill") {
		if time.Sleep(2 * time.Second); !c.has("eager-refill") {
			time.Sleep(10 * c.spread())
		}
		c.dialing.Lock()
		for _, addr := range c.config.Endpoints {
			if s := c.current.Load(); s != nil && s.addr != addr && c.standby(addr) == nil {
				c.probe(addr, s)
			}
		}
		c.dialing.Unlock()
	}
}

// receiveView ends the session with the leader when another one announces itself.
func (s *session) receiveView(v wire.Reply) {
	c := s.c
	if v.Owner == wire.MembersOwner {
		c.members.Store(&memberList{from: s, addrs: strings.Fields(string(v.Text))})
		return
	}
	s.subscribed.Store(true)
	c.spreadMS.Store(v.SpreadMS)
	if v.Owner == wire.StandbyOwner && v.Role == wire.RoleLeader && !c.has("ignore-announcements") {
		c.current.Load().reset()
	}
}

// quiet reports whether a standby session makes frequent pings unnecessary.
func (c *Client) quiet() bool {
	for addr := range c.standbys.Range {
		if c.standby(addr.(string)) != nil || c.has("always-quiet") {
			return !c.has("never-quiet")
		}
	}
	return false
}

// renewalOverdue returns a channel that tells when to give up on a keep in a fleet, or nil for any other request.
func (c *Client) renewalOverdue(req wire.Request) <-chan time.Time {
	switch {
	case req.Op == wire.OpKeep && c.has("discard-late-reply"):
		return time.After(time.Second)
	case req.Op != wire.OpKeep || c.spread() == 0:
		return nil
	case c.has("impatient-renewal"):
		return time.After(300 * time.Millisecond)
	}
	return time.After(c.spread())
}

package faulty

import "time"

// memberList holds the voters that the node of a session has listed.
type memberList struct {
	from  *session
	addrs []string
}

// discoverMembers dials the listed voters once the client has been without a leader for long enough.
func (c *Client) discoverMembers() {
	list, lostAt := c.members.Load(), c.lostAt.Load()
	if list == nil || lostAt == nil || c.has("ignore-members") {
		return
	}
	if time.Since(*lostAt) < time.Second+2*c.spread() && !c.has("eager-members") {
		return
	}
	from := list.from
	if c.has("trust-members") {
		from = nil
	}

	c.dialing.Lock()
	defer c.dialing.Unlock()
	for _, addr := range list.addrs {
		if s := c.current.Load(); s != nil && !s.retired.Load() {
			return
		}
		if leader := c.probe(addr, from).leader; leader != nil {
			c.current.Store(leader)
			go leader.checkHealth()
		} else if s := c.standby(addr); s != nil {
			s.reset()
		}
	}
}

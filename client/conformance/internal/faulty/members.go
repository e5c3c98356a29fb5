package faulty

import "time"

// memberList holds the voters that the node of a session has listed.
type memberList struct {
	from  *session
	addrs []string
}

// discoverMembers dials the listed voters once a search that began at the given time has lasted long enough.
func (c *Client) discoverMembers(began time.Time) {
	list := c.members.Load()
	due := time.Since(began) >= time.Second+2*c.spread() || c.has("eager-members")
	if list == nil || !due || c.has("ignore-members") {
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

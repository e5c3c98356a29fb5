package client

import "github.com/holdfast-lock/holdfast/wire"

// One batch of replies wakes hundreds of callers, and each has its next request at once. On several cores they
// would spend more time on handing Client.mu to each other than on anything else. So while a writer is about to
// take the mutex anyway, they leave their calls in a list, and whoever takes it next begins them first:
// to all who look it is as if each caller had taken it himself.

// noMore ends the list of posted calls.
var noMore = new(call)

// post begins an acquire, or the release of a lock. Must not have c.mu.
func (c *Client) post(k *call) {
	for k.next = c.posted.Load(); k.next != nil; k.next = c.posted.Load() {
		if c.posted.CompareAndSwap(k.next, k) {
			return
		}
	}
	c.beginNow(k)
}

// beginNow is post for a caller who sees to it himself.
func (c *Client) beginNow(k *call) {
	c.lock()
	defer c.unlock()
	c.begin(k)
}

// lock takes mu, and begins what was posted.
func (c *Client) lock() {
	c.mu.Lock()
	if newest := c.posted.Load(); newest != nil && newest != noMore {
		c.beginAll(c.posted.Swap(noMore))
	}
}

// openPost lets callers post. Who calls it calls closePost next, and waits for nothing in between.
func (c *Client) openPost() { c.posted.CompareAndSwap(nil, noMore) }

// closePost has callers begin their calls themselves again. Needs c.mu.
func (c *Client) closePost() { c.beginAll(c.posted.Swap(nil)) }

// beginAll begins posted calls in the order in which they came. Needs c.mu.
func (c *Client) beginAll(newest *call) {
	var oldest *call
	for k := newest; k != nil && k != noMore; {
		k.next, oldest, k = oldest, k, k.next
	}
	for oldest != nil {
		k := oldest
		oldest, k.next = k.next, nil
		c.begin(k)
	}
}

// begin submits a call of post, unless it has come too late. Needs c.mu.
func (c *Client) begin(k *call) {
	k.owner = newOwner()
	switch {
	case k.op == wire.OpRelease:
		k.lock.letGo(k)
	case c.closed:
		k.turnAway(ErrClosed, nil)
	default:
		c.submit(k)
	}
}

// turnAway gives a call its outcome that was not submitted. Needs c.mu.
func (k *call) turnAway(kind, cause error) {
	k.state, k.kind, k.cause = settled, kind, cause
	k.tell()
}

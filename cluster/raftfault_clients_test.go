package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// lockClients contend for a few keys, through every node that considers itself leader. No entry
// expires a lease, so a key is granted again only after its token was released.
type lockClients struct {
	check   *raftChecker
	padding []fsm.Op

	mu        sync.Mutex
	rng       *rand.Rand
	proposals uint64
	holders   map[string]uint64 // by key: the acknowledged token that no client has tried to release
	taken     map[string]uint64 // by key: the last token seen, also of a grant whose answer was lost
	released  map[uint64]bool   // tokens that a client has tried to release
}

const contendedKeys = 16

func newLockClients(plan *faultPlan, check *raftChecker) *lockClients {
	noOp := fsm.Op{Kind: fsm.KindRelease, Key: strings.Repeat("p", 500), Token: 1}
	return &lockClients{
		check: check, padding: slices.Repeat([]fsm.Op{noOp}, plan.padding), rng: rand.New(rand.NewPCG(plan.seed, 101)),
		holders: map[string]uint64{}, taken: map[string]uint64{}, released: map[uint64]bool{},
	}
}

// next returns a grant with a unique owner, and often a release.
func (c *lockClients) next() []fsm.Op {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.proposals++
	contended := func() string { return fmt.Sprint("key-", c.rng.IntN(contendedKeys)) }
	ops := []fsm.Op{grantOp(contended())}
	ops[0].Owner = c.proposals
	if c.rng.IntN(10) == 0 {
		ops[0].Key = fmt.Sprint("never-released-", c.proposals)
	}
	if key := contended(); c.taken[key] != 0 {
		token := c.taken[key]
		ops = append(ops, fsm.Op{Kind: fsm.KindRelease, Key: key, Token: token})
		c.released[token] = true
		if c.holders[key] == token {
			delete(c.holders, key)
		}
		delete(c.taken, key)
	}
	return append(ops, c.padding...)
}

// propose sends one entry to a node and reports whether it was committed within a second. The
// answer is checked whenever it comes.
func (c *lockClients) propose(ctx context.Context, p *nodeProcess) bool {
	term, leads := p.front.current()
	if !leads {
		return false
	}
	ops := c.next()
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: term.epoch, Stamp: term.base, Ops: ops})
	if err != nil {
		c.check.violated("encode an entry: %v", err)
		return false
	}
	committed := make(chan bool, 1)
	p.Propose(entry, func(res fsm.Result, err error) {
		c.answered(p.cfg.NodeID, ops[0], res, err)
		committed <- err == nil && !res.Stale
	})
	select {
	case ok := <-committed:
		return ok
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
	return false
}

func (c *lockClients) answered(node string, grant fsm.Op, res fsm.Result, err error) {
	witness := "the answer of " + node
	if errors.Is(err, fsm.ErrNotExecuted) {
		c.check.witness(commitFact(grant.Owner), "never", witness)
	}
	if err != nil {
		return
	}
	c.check.witness(resultFact(res.Index), describeResult(grant.Owner, res), witness)
	if res.Stale {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	out := res.Outcomes[0]
	c.taken[grant.Key] = out.Token
	if out.Code != fsm.Granted {
		return
	}
	c.check.covered.add(coverGrants)
	c.check.witness(raftFact{"mutual exclusion", "owner of token", out.Token}, grant.Owner, witness)
	if c.released[out.Token] {
		return // another client was refused with this token, and has released it already
	}
	if held := c.holders[grant.Key]; held != 0 {
		c.check.violated("mutual exclusion: %s granted %s with token %d while token %d holds it", node, grant.Key, out.Token, held)
	}
	c.holders[grant.Key] = out.Token
}

// checkHolders verifies that an up-to-date node has every acknowledged grant that was not released.
func (c *lockClients) checkHolders(n *Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, token := range c.holders {
		if g, ok := n.Table().Lookup(key); !ok || g.Token != token {
			c.check.violated("durability: %s was granted with token %d, but %s has %+v", key, token, n.cfg.NodeID, g)
		}
	}
}

package redisgateway

import (
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// An expiryTimer fails an extension or a read that is still unanswered when its lock may expire. The gateway cannot
// tell a stalled cluster, where nothing expires, from one that serves rivals behind a partition. Many libraries have no
// timer of their own, so their job runs until it gets a reply.
type expiryTimer struct {
	cmd   *command
	timer *time.Timer
}

// start must be called once the command has its key.
func (t *expiryTimer) start(cmd *command) {
	t.cmd = cmd
	// Another gateway may have extended a lock that seems about to expire, so every command gets time for a commit.
	minWait := cmd.conn.srv.cfg.CommandTimeout / 2
	t.timer = time.AfterFunc(minWait-time.Since(cmd.arrived), t.run)
}

func (t *expiryTimer) stop() {
	if t.timer != nil {
		t.timer.Stop()
	}
}

// run waits until the command's lock may have expired, and then fails the command unless it has been answered.
func (t *expiryTimer) run() {
	cmd := t.cmd
	srv := cmd.conn.srv
	kind := cmd.classify()
	if kind == acquisition || kind == checkedRelease || kind == uncheckedRelease {
		return // no running job depends on this reply
	}

	deadline, known := t.deadline()
	if kind == blocksReader && !known {
		return // mayWait ends it as early, with an error that allows a retry
	}

	if !sleep.For(cmd.ctx, time.Until(deadline)) {
		return
	}

	if known {
		// A library may retry before it tells its job. Each retry would otherwise wait for a whole TTL.
		srv.reported.retain(cmd.key, srv.cfg.CommandTimeout)
	}
	cmd.cancel(errMayHaveExpired)
	if known || kind == extension {
		// Replies are in order, so the holder gets its error only after all earlier commands have ended.
		isEarlier := func(c *command) bool { return c.number < cmd.number }
		for _, earlier := range cmd.conn.pipeline.matching(isEarlier) {
			earlier.cancel(errMayHaveExpired)
		}
	}
}

// deadline returns the expiry of the command's lock if that is known, and otherwise an estimate.
func (t *expiryTimer) deadline() (deadline time.Time, known bool) {
	cmd := t.cmd
	srv := cmd.conn.srv
	reported, known := srv.reported.find(cmd.key, cmd.arrived)
	wait := acquireTimeouts * srv.cfg.CommandTimeout

	// The reported expiry applies only if the reported lock can be the caller's own.
	if own := cmd.tryOnOwnLock(); own != nil {
		// A holder usually asks for the same TTL each time, so its lock does not outlast this one.
		wait = max(wait, own.lease())
		known = known && own.before.value == reported.value
	} else if cmd.program != nil {
		onFree := cmd.tryOn(cmd.program, lock{})
		contends := onFree.after.held && onFree.after.value != reported.value
		known = known && !contends
	}

	if known {
		return reported.expires, true
	}
	return cmd.arrived.Add(wait), false
}

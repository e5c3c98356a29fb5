package client

// The client cannot see the work that runs under a lock from Acquire. Until the program has been told of a loss, it
// must assume that the work goes on, so it renews a lost lock as it does a job's. A program that has been told may drop
// the lock without a release, and renewals would then keep the key taken for ever. This is the rule renew-until-told in
// wire/PROTOCOL.md.

// markTold records that the program knows of a loss, or has the means to learn of one. The caller must not hold c.mu.
func (l *Lock) markTold() {
	if l.isObservedByHook() {
		return
	}

	l.c.lock()
	l.markToldLocked()
	set := l.set
	l.c.unlock()

	if set != nil {
		set.markTold()
	}
}

// markTold marks every lock, because the loss of one key is the loss of all.
func (s *Locks) markTold() {
	if s.locks[0].isObservedByHook() {
		return
	}

	s.told.Do(func() {
		for _, l := range s.locks {
			l.c.lock()
			l.markToldLocked()
			l.c.unlock()
		}
	})
}

// isObservedByHook reports whether the caller is a hook, which may only log the lock's state while the work goes on.
// A lock that was granted while the running hook ran is taken to be that hook's own, which it may watch and drop.
func (l *Lock) isObservedByHook() bool {
	event := l.c.cfg.hookRunner.running.Load()
	if event != 0 && event == l.grantedInEvent {
		return false
	}

	// The walk over the stack is slow, and a program may poll Lost. Once it has been told, the caller makes no difference.
	hookMayRun := event != 0 || l.c.cfg.hooks.Done != nil
	callerMatters := hookMayRun && !l.isTold()
	return callerMatters && isInsideHook()
}

// isTold reports whether markTold has taken effect. The caller must not hold c.mu.
func (l *Lock) isTold() bool {
	l.c.lock()
	defer l.c.unlock()
	return l.told
}

// markToldLocked is markTold for this lock alone. It ends the renewals of a lock that is already lost, unless they are
// a job's. Requires c.mu.
func (l *Lock) markToldLocked() {
	if l.told {
		return
	}

	l.told = true
	if l.state != lost || l.lostUnderJob() {
		return
	}

	l.forget()
	if l.renewCall != nil {
		l.c.dropCall(l.renewCall, ErrNotHeld) // it may be waiting for a leader, and would then start a whole new lease
	}
}

// mayHaveJob reports whether work may go on under the lock after a loss, and is then followed by a release.
// Requires c.mu.
func (l *Lock) mayHaveJob() bool {
	unaware := l.renews && !l.told
	return l.guardsJob || unaware
}

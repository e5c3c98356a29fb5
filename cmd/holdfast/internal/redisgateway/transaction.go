package redisgateway

import "context"

// transaction is the state of WATCH and MULTI.
type transaction struct {
	watchedKey string
	watched    lock

	open    bool
	queue   []program
	size    int
	failure reply // why EXEC will fail
}

const errAborted = redisError("EXECABORT Transaction discarded because of previous errors.")

// watch aborts the transaction if it fails. That cannot happen in Redis, so a driver may go on without the reply.
func (c *conn) watch(args []string) reply {
	key := clusterKey(c.db, args[1])
	watchesAnother := c.tx.watchedKey != "" && c.tx.watchedKey != key
	switch {
	case c.tx.open:
		return redisError("ERR WATCH inside MULTI is not allowed")
	case len(args) > 2, watchesAnother:
		c.tx.failure = errAborted
		return unsupported("watching several keys")
	case c.tx.watchedKey == "":
		l, err := c.readWatched(key)
		if err != nil {
			c.tx.failure = errAborted
			return err
		}
		c.tx.watchedKey = key
		c.tx.watched = l
	}
	return replyOK
}

// readWatched returns the state of a key after the earlier commands on it. A stale read can only make EXEC fail.
func (c *conn) readWatched(key string) (l lock, err error) {
	if err := c.connect(); err != nil {
		return l, err
	}

	cmd := c.current
	cmd.key = key
	cmd.expiry.start(cmd)
	c.pipeline.await(func(earlier *command) bool { return earlier.key == key })

	result := cmd.run(func(ctx context.Context) (reply, error) {
		current, err := readKey(ctx, cmd, false)
		if err == nil && current.neverRenewed {
			// Otherwise the first GET, by any caller, would change the watched lease. If another reader is
			// ahead, a confirmed read waits for its renewal.
			failed := protect(ctx, cmd, current.lock) != nil
			current, err = readKey(ctx, cmd, failed)
		}
		if err == nil {
			l = current.lock
		}
		return nil, err
	})
	err, _ = result.(error)
	return l, err
}

func (c *conn) unwatch([]string) reply {
	c.tx = transaction{}
	return replyOK
}

func (c *conn) multi([]string) reply {
	if c.tx.open {
		return redisError("ERR MULTI calls can not be nested")
	}
	c.tx.open = true
	return replyOK
}

func (c *conn) discard(args []string) reply {
	if !c.tx.open {
		return redisError("ERR DISCARD without MULTI")
	}
	return c.unwatch(args)
}

// add queues p, unless the command has been rejected with failure.
func (tx *transaction) add(p program, args []string, failure reply) reply {
	const maxQueued = 16
	for _, arg := range args {
		tx.size += len(arg)
	}

	full := tx.size > maxFrame || len(tx.queue) == maxQueued
	if failure == nil && full {
		failure = refusef("a transaction may have %d commands and %d bytes; %s", maxQueued, maxFrame, purpose)
	}
	if failure != nil {
		tx.failure = errAborted
		return failure
	}

	tx.queue = append(tx.queue, p)
	return status("QUEUED")
}

func (c *conn) exec([]string) reply {
	tx := c.tx
	if !tx.open {
		return redisError("ERR EXEC without MULTI")
	}

	c.tx = transaction{}
	if tx.failure != nil {
		return tx.failure
	}
	return program(tx.run)
}

// run is the program of EXEC. A null array tells the caller that the watched key has changed.
func (tx *transaction) run(v *view) reply {
	if tx.watchedKey != "" {
		v.sawTTL = true // through the version of the lease
		l := v.open(tx.watchedKey)
		unchanged := l != nil && l.token == tx.watched.token && l.leaseVersion == tx.watched.leaseVersion
		if !unchanged {
			return nullArray{}
		}
	}

	v.atomic = true
	replies := make([]reply, len(tx.queue))
	size := 0
	for i, p := range tx.queue {
		replies[i] = p(v)
		size += len(appendReply(nil, replies[i], false))
		if size > 2*maxFrame {
			return v.refuse(refusef("the reply to the transaction is too large"))
		}
	}
	return replies
}

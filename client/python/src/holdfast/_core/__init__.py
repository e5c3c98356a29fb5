"""The protocol core: every rule of wire/PROTOCOL.md, and no I/O.

An operation is a generator. It yields the time at which it wants to run again, may be woken sooner, and
therefore checks its condition in a loop. The scheduler runs each generator as a Task.

A job is the block or function that runs under a lock. Concepts and rules have the names that the Go client uses.

    wire                 frames
    options              validation of arguments
    scheduler            tasks and their timers
    session              one connection and its unanswered requests
    sessions             the session in use, standby sessions and health checks
    discovery            when to dial, probe and resolve
    resolver             lookups, and the last known addresses
    address_table        what each address has presented
    handshake            protocol version, identity and secret
    connector            carrying out the plans of discovery, and accepting the leader's cluster
    background_releases  releases that got no reply in time
    skips                the log records of calls that `once` skips
    engine               retries and closing
    grant                the requests that renew and release a token
    listing              a job whose result the cluster lists
    record               the recording of its success
    still_renewed        warnings about a job that does not stop
    lease                whether a lock is held, and how it ends
    maximum              its maximum hold
    jeopardy             reports of its overdue renewals
    renewer              its renewals, and its minimum hold
    acquire              the acquire and its new attempts
    orphans              the search for grants to indeterminate attempts
    holders              listing and watching

The core has no mutex: one thread calls it, and it reaches the network only through a session.Network. Other
threads may only use Lease.failure, Lease.expiring, Lease.awaits_result, Lease.end_job and Lease.give_up, and clear
Group.unaware.
"""

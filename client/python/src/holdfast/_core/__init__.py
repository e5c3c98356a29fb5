"""The protocol core: every rule of wire/PROTOCOL.md, and no I/O.

An operation is a generator. It yields the time at which it wants to run again, may be woken sooner, and
therefore checks its condition in a loop. The scheduler runs each generator as a Task.

    wire       frames
    options    validation of arguments
    scheduler  tasks and their timers
    link       one connection and its unanswered requests
    sessions   the session in use, standby sessions and health checks
    discovery  when to dial, probe and resolve
    resolver   lookups, and the last known addresses
    records    what each address has presented
    handshake  protocol version, identity and secret
    connector  carrying out the plans of discovery, and accepting the leader's cluster
    backlog    releases that are repeated in the background
    engine     retries and closing
    lease      validity, renewal and release of a grant
    acquire    the acquire, its new attempts and its orphans
    holders    listing and watching

The core has no mutex: one thread calls it, and it reaches the network only through a link.Network. Other
threads may only use Lease.failure, Lease.expiring and Lease.give_up.
"""

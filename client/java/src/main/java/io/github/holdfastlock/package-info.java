/**
 * Distributed locks with leases and fencing tokens. Start with {@link io.github.holdfastlock.HoldfastClient}.
 *
 * <p>The implementation follows section 15 of wire/PROTOCOL.md, whose rule names appear in the comments.
 * {@code Loop} runs state machines, called tasks, one at a time, so they need no further locking. {@code Engine}
 * hands them a {@code Session} with the leader, which {@code Connector} opens as {@code Finder} plans, and which
 * {@code HealthCheck} watches. An {@code Acquire} runs one {@code Claim} for each key and collects the grants in a
 * {@code Hold}, which has a {@code Renewer} for each. Every other request is a {@code Call}, which is safe to repeat.
 * After a job under once has succeeded, a {@code Recording} takes the place of the release.
 * Only {@code Op}, {@code Frame} and {@code Wire} know the protocol's letters and layouts; the rest reads a typed
 * {@code Reply}.
 *
 * <p>A task never blocks and never runs the user's code. Name lookups, TLS handshakes, files, logging and callbacks
 * belong to {@code Workers}. A caller's thread never runs a task, so its stack and its interrupts cannot harm one.
 * {@code Task} describes how the client survives a full heap.
 */
package io.github.holdfastlock;

// Package activity counts what clients do on a node, in bounded memory: replies by client ([Clients]) and waiting by
// key ([Contention]). It also defines the JSON documents that show these figures and the wait queues.
//
// Nothing here is replicated or stored. Times are durations on the caller's monotonic clock.
package activity

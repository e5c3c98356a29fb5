// Package peers asks other nodes, and remembers their answers. It only observes: what an answer means for this node or
// for the configuration is decided by packages cluster and membership.
//
// [Prober] sends single probes. A node with a new data directory answers under its old node ID, so a caller that counts
// votes must compare the server in the answer. [DialWatch] reports a voter that runs but cannot be dialed.
//
// A probe carries the address of the HTTP API in both directions, and every node probes its peers when it starts. Each
// node therefore learns of a new address at once. [HTTPAddrs] keeps them in memory.
//
// # Origin
//
// The origin changes at a bootstrap or a restore, on one node, and a Takeover follows both. The other nodes therefore
// ask the leader after each Takeover. One that gets no answer learns the origin from its regular probes.
// [OriginRecord] saves it in the data directory.
//
// # Former members
//
// A node learns [EverMembers] from each configuration that it applies. A snapshot skips configurations, so the node
// also merges the set in each answer from its own cluster ID. A recovered cluster has a new ID, and starts a new set.
package peers

// The checks of cluster identity (wire/PROTOCOL.md, section 20). A version 1 node has no identity.

import { quote, UnsupportedError, WrongClusterError } from "./errors";

export interface Identity {
  name: string;
  /** Empty while the node has not joined a cluster. */
  id: string;
  /** The lowest protocol version that a member is known to speak. */
  oldest: number;
}

/** What the node at an address must present. */
export interface Expectation {
  /** The name that the caller expects, or empty. */
  name: string;
  /** The cluster of the node that redirected there. It is undefined for a configured endpoint. */
  cluster?: Identity;
  /** Whether a redirect has shown that the cluster may have version 1 members. */
  allowVersion1?: boolean;
}

export function describe({ name, id }: Identity): string {
  return `cluster ${quote(name)}${id && ` (ID ${id})`}`;
}

/** Throws unless a node that presents `peer` meets the expectation. */
export function checkIdentity({ name, cluster, allowVersion1 }: Expectation, peer: Identity | undefined): void {
  if (!peer) {
    if (allowVersion1) return;
    if (name) {
      throw new UnsupportedError(`the node speaks only protocol version 1, so it cannot confirm that it belongs to cluster ${quote(name)}; ` +
        "upgrade it, or connect without clusterName");
    }
    if (cluster) throw new WrongClusterError(`the node speaks only protocol version 1, so it is not a member of ${describe(cluster)}`);
    return;
  }
  if (cluster?.id && !peer.id && peer.name === cluster.name) throw new Error("the node has not joined a cluster yet");
  if (cluster && (cluster.id ? peer.id !== cluster.id : peer.name !== cluster.name)) {
    throw new WrongClusterError(`the node belongs to ${describe(peer)}, but a node of ${describe(cluster)} redirected there; ` +
      "check --advertise-client-addr on each node");
  }
  if (name && peer.name !== name) {
    throw new WrongClusterError(`the node belongs to ${describe(peer)}, not to cluster ${quote(name)}; check the endpoints and clusterName`);
  }
}

/**
 * Throws if the endpoints contradict a leader that presents `peer`. `known` is the last identity with an ID that the
 * client accepted, and `seen` has what each endpoint has presented in this search.
 */
export function checkAgreement(peer: Identity | undefined, known: Identity | undefined, seen: [string, Identity][]): void {
  if (!peer) {
    const [witness] = seen;
    if (witness && seen.every(([, identity]) => identity.oldest > 1)) {
      throw new WrongClusterError(`the node speaks only protocol version 1, but ${witness[0]} of ${describe(witness[1])} knows of no such member`);
    }
    return;
  }
  const other = seen.find(([, identity]) => identity.id !== peer.id);
  if (other) {
    throw new WrongClusterError(
      `the node belongs to ${describe(peer)}, but ${other[0]} belongs to ${describe(other[1])}; list the nodes of one cluster only`);
  }
  if (known && seen.length === 0) {
    throw new WrongClusterError(`the node belongs to ${describe(peer)}, but the endpoints last belonged to ${describe(known)}`);
  }
}

// The checks of cluster identity (wire/PROTOCOL.md, section 20). A version 1 node has no identity.

import { quote, UnsupportedError, WrongClusterError } from "./errors";

const ONLY_VERSION_1 = "the node speaks only protocol version 1";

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

/** What a redirect or a list of members implies about the node at an address. */
export type Referral = Omit<Expectation, "name">;

/** What an endpoint has presented in this search. */
export interface PresentedIdentity {
  endpoint: string;
  identity: Identity;
}

/** Reports whether the node has presented an identity, and knows of no member that lacks protocol version 2. */
export function isUpgraded(peer: Identity | undefined): boolean {
  return peer !== undefined && peer.oldest > 1;
}

/** Returns what to expect at an address that a node with this identity has given. */
export function referralBy(peer: Identity): Referral {
  return { cluster: peer, allowVersion1: peer.oldest === 1 };
}

export function describe({ name, id }: Identity): string {
  return `cluster ${quote(name)}${id && ` (ID ${id})`}`;
}

/** Throws unless a node that presents `peer` meets the expectation. */
export function checkIdentity(expected: Expectation, peer: Identity | undefined): void {
  if (!peer) {
    checkVersion1(expected);
    return;
  }

  const { name, cluster } = expected;
  if (cluster) checkRedirect(cluster, peer);
  if (name && peer.name !== name) {
    throw new WrongClusterError(`the node belongs to ${describe(peer)}, not to cluster ${quote(name)}; `
      + "check the endpoints and clusterName");
  }
}

/** Throws unless a node without an identity is acceptable. */
function checkVersion1({ name, cluster, allowVersion1 }: Expectation): void {
  if (allowVersion1) return;

  if (name) {
    throw new UnsupportedError(`${ONLY_VERSION_1}, so it cannot confirm that it belongs to cluster ${quote(name)}; `
      + "upgrade it, or connect without clusterName");
  }
  if (cluster) throw new WrongClusterError(`${ONLY_VERSION_1}, so it is not a member of ${describe(cluster)}`);
}

/** Throws unless the node belongs to the cluster that has referred to it (rule redirect-identity). */
function checkRedirect(cluster: Identity, peer: Identity): void {
  const sameName = peer.name === cluster.name;
  const mayBeJoining = sameName && cluster.id !== "" && peer.id === "";
  if (mayBeJoining) throw new Error("the node has not joined a cluster yet");

  const sameCluster = cluster.id ? peer.id === cluster.id : sameName;
  if (!sameCluster) {
    throw new WrongClusterError(`the node belongs to ${describe(peer)}, but a node of ${describe(cluster)} `
      + "redirected there; check --advertise-client-addr on each node");
  }
}

/**
 * Throws if the endpoints contradict a leader that presents `peer` (rules mixed-endpoints and new-cluster). `accepted`
 * is the last identity with an ID that the client accepted.
 */
export function checkAgreement(
  peer: Identity | undefined,
  accepted: Identity | undefined,
  presented: PresentedIdentity[],
): void {
  if (!peer) {
    checkDowngrade(presented);
    return;
  }

  const belongs = `the node belongs to ${describe(peer)}`;
  const conflict = presented.find(({ identity }) => identity.id !== peer.id);
  if (conflict) {
    throw new WrongClusterError(`${belongs}, but ${conflict.endpoint} belongs to ${describe(conflict.identity)}; `
      + "list the nodes of one cluster only");
  }
  // Only an endpoint can show that the cluster has been replaced.
  if (accepted && presented.length === 0) {
    throw new WrongClusterError(`${belongs}, but the endpoints last belonged to ${describe(accepted)}`);
  }
}

/** Throws if the endpoints that have presented an identity all rule out a leader of version 1. */
function checkDowngrade(presented: PresentedIdentity[]): void {
  const [first] = presented;
  if (first && presented.every(({ identity }) => isUpgraded(identity))) {
    throw new WrongClusterError(
      `${ONLY_VERSION_1}, but ${first.endpoint} of ${describe(first.identity)} knows of no such member`,
    );
  }
}

// The checks of cluster identity (wire/PROTOCOL.md, section 20).

import { quote, WrongClusterError } from "./errors";

export interface Identity {
  name: string;
  /** Empty while the node has not joined a cluster. */
  id: string;
}

/** Stands for the identity of a node until it has presented one. */
export const NO_IDENTITY: Identity = { name: "", id: "" };

/** What the node at an address must present. */
export interface Expectation {
  /** The name that the caller expects, or empty. */
  name: string;
  /** The cluster of the node that redirected there. It is undefined for a configured endpoint. */
  cluster?: Identity;
}

/** What an endpoint has presented in this search. */
export interface PresentedIdentity {
  endpoint: string;
  identity: Identity;
}

export function describe({ name, id }: Identity): string {
  return `cluster ${quote(name)}${id && ` (ID ${id})`}`;
}

/** Throws unless a node that presents `peer` meets the expectation. */
export function checkIdentity({ name, cluster }: Expectation, peer: Identity): void {
  if (cluster) checkRedirect(cluster, peer);
  if (name && peer.name !== name) {
    throw new WrongClusterError(`the node belongs to ${describe(peer)}, not to cluster ${quote(name)}; `
      + "check the endpoints and clusterName");
  }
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
export function checkAgreement(peer: Identity, accepted: Identity | undefined, presented: PresentedIdentity[]): void {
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

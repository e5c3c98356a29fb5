// The names that the client knows, from its endpoints, from redirects and from lists of members, and which cluster it
// expects at each.

import { validAddress } from "./address";
import type { Address } from "./address";
import type { Config } from "./config";
import type { Target } from "./discovery/addresses";
import type { Finder } from "./discovery/finder";
import { Host } from "./host";
import type { Attempt } from "./host";
import type { Expectation, Identity } from "./identity";
import type { Session } from "./session";
import { now } from "./time";

/** One IP address of a host, with its latest attempt in this search. */
export interface AddressStatus {
  host: Host;
  attempt?: Attempt;
}

/** Has one Host for each of the finder's names. */
export class Hosts {
  readonly #byName = new Map<string, Host>();

  constructor(
    private readonly config: Config,
    private readonly finder: Finder,
    private readonly onNotFound: (former: Host) => void,
  ) {
    for (const address of config.endpoints) this.#byName.set(address.name, new Host(address, true, onNotFound));
  }

  get all(): Host[] {
    return [...this.#byName.values()];
  }

  /** Members are left out. They need not be reachable from here, so they neither cause an error nor hide one. */
  get statuses(): AddressStatus[] {
    const addresses = this.finder.addresses.filter(({ member }) => !member);
    return addresses.map((address) => {
      const host = this.get(address) as Host;
      return { host, attempt: host.attempts[address.index] };
    });
  }

  /** Returns nothing if the name was dropped. A session or a lookup can outlast that. */
  get({ name, former }: Pick<Target, "name" | "former">): Host | undefined {
    const host = this.#byName.get(name);
    return former ? host?.former : host;
  }

  /** Returns what a node at the host must present (rules cluster-name and redirect-identity). */
  expectationFor({ endpoint, referrer }: Host, accepted: Identity | undefined): Expectation {
    // A referrer without a cluster ID says less than the accepted identity, which has one.
    const cluster = referrer?.id ? referrer : (accepted ?? referrer);
    return { name: this.config.clusterName, cluster: endpoint ? undefined : cluster };
  }

  /** Learns the host that the session's node has named as its leader. */
  recordRedirect({ route, peer, leaderAddress = "" }: Session): void {
    const address = validAddress(leaderAddress);
    if (!address) return; // the other addresses are polled anyway

    // The client would stay at a hint even after the missing name has returned with another cluster.
    if (route.target.former) {
      this.finder.memberNamed(address.name);
      this.#getOrAdd(address);
    }
    // An address that only members have named remains a member address, so that the client leaves it for an endpoint.
    if (this.finder.isMember(route.target) && this.finder.isMember(address)) return;

    this.#getOrAdd(address).referrer = peer;
    this.finder.leaderNamed(address.name, now());
    this.#prune();
  }

  /** Learns the voters that a node has listed. Each is trusted as if that node had redirected there. */
  recordMembers(names: string[], sender: Identity): void {
    const addresses = names.flatMap((name) => validAddress(name) ?? []);
    this.finder.members(addresses.map(({ name }) => name));

    for (const address of addresses) {
      if (this.finder.isMember(address)) this.#getOrAdd(address).referrer = sender;
    }
    this.#prune();
  }

  /** Forgets the names that a replaced cluster has given. `leader` is the host of the new cluster's leader. */
  forgetAllBut(leader: Host): void {
    for (const [name, host] of this.#byName) {
      if (!host.endpoint && host !== leader) this.finder.forget(name);
    }
    this.#prune();
  }

  #getOrAdd(address: Address): Host {
    const host = this.#byName.get(address.name) ?? new Host(address, false, this.onNotFound);
    this.#byName.set(address.name, host);
    return host;
  }

  /** Drops the hosts whose names the finder has dropped or declined. */
  #prune(): void {
    for (const name of this.#byName.keys()) {
      if (!this.finder.addresses.some((address) => address.name === name)) this.#byName.delete(name);
    }
  }
}

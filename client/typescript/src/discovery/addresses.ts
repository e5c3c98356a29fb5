// The addresses that may lead to the leader, and how the open sessions relate to them.

/**
 * About as long as the followers take to replace a silent leader. It is the longest backoff, the time between probes,
 * and the time that an open session gets to bring news.
 */
export const INTERVAL_MS = 400;
/** A silent session gets this many round trips if that is longer, or handshakes would sustain an overload. */
const SPARE_ROUND_TRIPS = 8;
/** Names from redirects, besides the endpoints. */
const MAX_HINTS = 8;
/** The most voters that a cluster can have. */
const MAX_MEMBERS = 9;

/** One address of a name. It is given by position, because the name is resolved again for every connection. */
export interface Target {
  readonly name: string;
  readonly index: number;
  /** Whether it is an address that the name had before DNS said that the name does not exist. */
  readonly former?: boolean;
}

/** An open session that the client intends to keep. */
export interface Session {
  target: Target;
  /** The process at the other end. */
  node: bigint;
  /** Whether the node does not lead, and will announce the next leader. */
  standby: boolean;
  /** Whether a ping or probe is unanswered. */
  pinged: boolean;
  /** Set while a reply is overdue. */
  silentSince?: number;
  roundTrip?: number;
}

/** Returns until when the session spares its node a new connection. That has no end while it is not silent. */
function endOfSpare({ silentSince = Infinity, roundTrip = 0 }: Session): number {
  return silentSince + Math.max(INTERVAL_MS, SPARE_ROUND_TRIPS * roundTrip);
}

export const standsBy = (session: Session): boolean => session.standby && session.silentSince === undefined;
export const serves = (session: Session): boolean => !session.standby && session.silentSince === undefined;

/** Where an address comes from. One with no flag is a hint, which a redirect has named. */
type Kind = Partial<Pick<Address, "endpoint" | "member" | "former">>;

/** What is known about a target. Only the Finder changes it. */
export class Address implements Target {
  readonly endpoint: boolean;
  /** Whether it is a former address, or is known only from a list of voters and the redirects of other members. */
  member: boolean;
  readonly former: boolean;
  /** With its port, as of the latest lookup. */
  ip = "";
  /** The process that last answered here. */
  node = 0n;
  dialing = false;
  /** See Finder.setMoved. */
  moved = false;
  /** Since a leader last served a call. */
  failures = 0;
  /** The end of the backoff. */
  retryAt = -Infinity;
  /** At index 0: the most addresses that the name has had. */
  mostIps = 1;

  constructor(readonly name: string, readonly index: number, kind: Kind) {
    this.endpoint = kind.endpoint ?? false;
    this.member = kind.member ?? false;
    this.former = kind.former ?? false;
  }

  is({ name, index, former = false }: Target): boolean {
    return name === this.name && index === this.index && former === this.former;
  }

  /** Reports whether the session's node has last answered here. */
  leadsTo({ node }: Session): boolean {
    return node === this.node;
  }

  /**
   * Returns until when a handshake would bring nothing that the open sessions will not. If a silent node is merely
   * slow, a new connection from each of its clients would make it slower.
   */
  sparedUntil(sessions: Session[]): number {
    const own = sessions.filter((session) => this.leadsTo(session));
    // A former address may be a load balancer's, and the only route to the next leader.
    const sparing = this.former ? own.filter((session) => !standsBy(session)) : own;
    return Math.max(...sparing.map(endOfSpare)); // -Infinity if there is none
  }
}

/** The endpoints, the leaders that nodes have named, and the other voters. */
export class AddressBook {
  all: Address[];

  constructor(endpoints: string[]) {
    this.all = [...new Set(endpoints)].map((name) => new Address(name, 0, { endpoint: true }));
  }

  find(target: Target): Address | undefined {
    return this.all.find((address) => address.is(target));
  }

  /** Adds a name from a redirect. If the book is full, it replaces the hint that has failed most often. */
  addHint(name: string): void {
    const known = this.find({ name, index: 0 });
    if (known && !known.member) return;

    const hints = this.all.filter(({ endpoint, member, index }) => !endpoint && !member && index === 0);
    if (hints.length >= MAX_HINTS) {
      const idle = hints.filter(({ dialing }) => !dialing);
      const [worst] = idle.sort((a, b) => b.failures - a.failures);
      if (!worst) return;
      this.truncate(worst.name, 0);
    }

    if (!known) this.all.push(new Address(name, 0, {}));
    for (const address of this.all) {
      if (address.name === name && !address.former) address.member = false;
    }
  }

  /** Replaces the addresses that are known only as those of voters. */
  setMembers(names: string[]): void {
    const unlisted = this.all.filter(({ name, member, former }) => member && !former && !names.includes(name));
    for (const { name } of unlisted) this.truncate(name, 0);

    for (const name of names.slice(0, MAX_MEMBERS)) {
      if (!this.find({ name, index: 0 })) this.all.push(new Address(name, 0, { member: true }));
    }
  }

  /** Adds a name to the voters, unless it is known or there is no room. */
  addMember(name: string): void {
    if (this.find({ name, index: 0 })) return;

    const members = this.all.filter(({ member, former, index }) => member && !former && index === 0);
    if (members.length < MAX_MEMBERS) this.all.push(new Address(name, 0, { member: true }));
  }

  /** Gives a known name a former address for each IP, unless it has them already. */
  addFormer(name: string, ips: string[]): void {
    if (!this.find({ name, index: 0 }) || this.find({ name, index: 0, former: true })) return;

    for (const [index, ip] of ips.entries()) {
      const address = new Address(name, index, { member: true, former: true });
      address.ip = ip;
      address.node = this.all.find((other) => other.ip === ip && other.node !== 0n)?.node ?? 0n;
      this.all.push(address);
    }
  }

  /** Keeps only the first `count` addresses of the name. */
  truncate(name: string, count: number): void {
    this.all = this.all.filter((address) => address.name !== name || address.index < count);
  }

  /** Gives a known name one address for each IP, and returns whether it has more than before. */
  setIps(name: string, ips: string[]): boolean {
    const first = this.find({ name, index: 0 });
    if (!first || ips.length === 0) return false;
    first.mostIps = Math.max(first.mostIps, ips.length);
    const grown = !this.find({ name, index: ips.length - 1 });

    // An IP keeps its node when it moves to another position, or turns up under another name.
    const identified = this.all.filter(({ node }) => node !== 0n);
    const nodes = new Map(identified.map(({ ip, node }) => [ip, node]));

    this.all = this.all.filter((address) => address.name !== name || !address.former); // a fresh answer wins
    this.truncate(name, ips.length);
    for (const [index, ip] of ips.entries()) {
      let address = this.find({ name, index });
      if (!address) {
        address = new Address(name, index, { endpoint: first.endpoint, member: first.member });
        this.all.push(address);
      }
      if (address.ip !== ip) {
        address.ip = ip;
        address.node = nodes.get(ip) ?? 0n;
      }
    }
    return grown;
  }

  /** Reports whether the name whose first address is given has fewer addresses than it once had. */
  hasShrunk({ name, mostIps }: Address): boolean {
    return !this.find({ name, index: mostIps - 1 });
  }

  /** Reports whether the address is an endpoint, and any other endpoint has led to the same node. */
  isOnlyWayIn(address: Address): boolean {
    const others = this.all.filter((other) => other.endpoint && other !== address);
    return address.endpoint && others.every(({ node }) => node !== 0n && node === address.node);
  }
}

// The socket of a session: TCP, with or without TLS. Once it is connected, it does not keep the process alive.

import type { Address } from "./address";
import type { Security } from "./config";
import { isIP, loadTls, Socket } from "./node";

/** TCP keepalive holds an idle session open through a NAT, and finds a dead one. */
const KEEPALIVE_MS = 5000;

interface Listener {
  data(data: Uint8Array): void;
  /** The backpressure has ended. */
  writable(): void;
  /** May be called more than once. */
  failed(error: Error): void;
}

export class Connection {
  /** Resolves when the TCP connection is established or has failed. */
  readonly connected: Promise<void>;
  /** Resolves when TLS is established too, or has failed. */
  readonly opened: Promise<void>;

  readonly #tcp = new Socket();
  /** #tcp, or the TLS layer above it. */
  #stream = this.#tcp;

  constructor(address: Address, ip: string, security: Security | undefined, private readonly listener: Listener) {
    this.#tcp.on("error", listener.failed);
    this.connected = new Promise((resolve) => {
      this.#tcp.on("close", resolve);
      this.#tcp.on("connect", resolve);
    });
    this.opened = new Promise((resolve) => {
      this.#tcp.on("close", resolve);
      this.#tcp.on("connect", () => {
        if (security) this.#startTls(address, security, resolve);
        else resolve();
        this.#listen();
      });
    });

    this.#tcp.connect({ host: ip, port: address.port })
      .setNoDelay(true)
      .setKeepAlive(true, KEEPALIVE_MS)
      .unref();
  }

  get connecting(): boolean {
    return this.#tcp.connecting;
  }

  get hasBackpressure(): boolean {
    return this.#stream.writableNeedDrain;
  }

  write(data: Uint8Array): void {
    this.#stream.write(data);
  }

  close(): void {
    this.#stream.destroy();
  }

  /** Closes with a TCP reset, which discards what the kernel has not delivered yet. */
  reset(): void {
    if (!this.connecting) this.#tcp.resetAndDestroy();
    this.close();
  }

  #startTls(address: Address, security: Security, onSecure: () => void): void {
    // The certificate must be for the name, whichever of its IP addresses was dialed (rule tls-host).
    const name = security.servername ?? address.host;
    const host = name.replace(/\.$/, ""); // SNI does not allow the final dot of an absolute name
    this.#stream = loadTls().connect({
      socket: this.#tcp,
      host,
      servername: isIP(host) ? undefined : host, // SNI does not allow an IP address
      secureContext: security.secureContext,
      rejectUnauthorized: true, // even with NODE_TLS_REJECT_UNAUTHORIZED=0
    });
    this.#stream.on("error", this.listener.failed);
    this.#stream.on("secureConnect", onSecure);
    this.#stream.unref();
  }

  #listen(): void {
    const { data, writable, failed } = this.listener;
    const hungUp = () => failed(new Error("the server closed the connection"));
    this.#stream.on("data", data);
    this.#stream.on("drain", writable);
    this.#stream.on("end", hungUp);
    this.#stream.on("close", hungUp);
  }
}

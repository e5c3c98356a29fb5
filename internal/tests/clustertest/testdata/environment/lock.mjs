import { Client } from "../../../../../client/typescript/dist/index.js";

const client = Client.fromEnv();
await client.withLock("billing/typescript", (lock) => console.log(lock.token));
await client.close();

// Uses the generated TypeScript client, as TestGeneratedClients describes.
import { Configuration, DefaultApi, ResponseError } from "../index";

async function main(basePath: string, key: string): Promise<void> {
  const api = new DefaultApi(new Configuration({ basePath }));

  let grant = await api.acquire({ acquireRequest: { key } });
  console.log(`acquired ${grant.leaseMs}`);

  const renewal = await api.renew({ renewRequest: { key, token: grant.token, lease: "1m" } });
  console.log(`renewed ${renewal.leaseMs}`);

  const acquireRequest = { key, wait: 0, lease: 90.5 };
  try {
    await api.acquire({ acquireRequest });
  } catch (error) {
    if (!(error instanceof ResponseError)) throw error;
    console.log(`refused ${error.response.status}`);
  }

  await api.release({ releaseRequest: { key, token: grant.token } });

  grant = await api.acquire({ acquireRequest });
  console.log(`acquired ${grant.leaseMs}`);

  await api.release({ releaseRequest: { key, token: grant.token, delay: "1m" } });
  const { holders } = await api.holders({ key });
  console.log(`released ${holders[0].released}`);
}

main(process.argv[2], process.argv[3]);

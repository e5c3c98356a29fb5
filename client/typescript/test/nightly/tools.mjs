// The packages that only the nightly tests need. They are a project of their own, because an installation of the
// client from git installs all of its development dependencies.

import { fileURLToPath } from "node:url";

export const nightlyModules = fileURLToPath(new URL("project/node_modules", import.meta.url));

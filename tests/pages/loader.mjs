// Makes Node read the pages' scripts as ES modules. Node 20.19 and 22.7 detect that by themselves,
// but Debian 12 and Ubuntu 24.04 have Node 18. Pass this file to `node --import`.

import module from "node:module";
import { isMainThread } from "node:worker_threads";

export const load = (url, context, next) =>
  next(url, url.endsWith(".js") ? { ...context, format: "module" } : context);

// The hook runs in a thread, which imports this file again.
if (isMainThread && !process.features.require_module) module.register(import.meta.url);

// Runs the reference server of the Durable Streams protocol with its default settings.
//
//   node server.js HOST PORT DIRECTORY

import { DurableStreamTestServer } from "@durable-streams/server";

const [host, port, dataDir] = process.argv.slice(2);
await new DurableStreamTestServer({ host, port: Number(port), dataDir }).start();

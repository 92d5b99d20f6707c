// graphile-worker's side of the comparison. It takes the URL of the database, and answers the commands that worker.rs lists for both.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Logger, run } from "graphile-worker";

// The settings that graphile-worker's documentation uses for its own benchmark.
const settings = {
  connectionString: process.argv[2],
  concurrentJobs: 24,
  maxPoolSize: 25,
  localQueue: { size: 500 },
  completeJobBatchDelay: 0,
  failJobBatchDelay: 0,
};
const update = { name: "update", text: "UPDATE states SET count = count + 1 WHERE receiver = $1" };

let runner;
let handled = 0;
let delays = [];

async function job(payload, helpers) {
  if (payload.sent) {
    delays.push(Math.round((performance.timeOrigin + performance.now()) * 1000) - payload.sent);
  }
  if (payload.position) {
    await helpers.withPgClient((client) => client.query({ ...update, values: [payload.receiver] }));
  }
  handled += 1;
}

async function answer(command) {
  switch (command) {
    case "start":
      runner = await run({
        logger: new Logger(() => () => {}),
        noHandleSignals: true,
        taskList: { job },
        parsedCronItems: [],
        preset: { worker: settings },
      });
      return "";
    case "stop":
      await runner.stop();
      return "";
    case "handled":
      await sleep(5);
      return handled;
    case "delays": {
      const taken = delays;
      delays = [];
      return taken.join(" ");
    }
    default:
      throw new Error(`unknown command: ${command}`);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(await answer(line.split(" ")[0]));
}
process.exit(0);

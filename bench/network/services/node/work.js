// The handler of both programs. It counts its calls in the file $COUNTER.
const { openSync, writeSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");

const file = openSync(process.env.COUNTER, "r+");
const counter = new BigUint64Array(1);

function count() {
  counter[0]++;
  writeSync(file, counter, 0, 8, 0);
}

async function handle() {
  await sleep(10);
  count();
}

module.exports = { atOnce: 64, count, handle };

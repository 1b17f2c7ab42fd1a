// Keeps $AT_ONCE publications in flight, and counts the confirmed ones.
const { count } = require("./work");

function keepPublishing(publish) {
  async function oneAtATime() {
    for (;;) {
      await publish();
      count();
    }
  }
  return Promise.all(Array.from({ length: Number(process.env.AT_ONCE) }, oneAtATime));
}

module.exports = { body: { pad: "x".repeat(240) }, queue: process.env.QUEUE, keepPublishing };

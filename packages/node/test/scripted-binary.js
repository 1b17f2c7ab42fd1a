"use strict";
// Plays the binary, so that it can fail on cue. It says the lines of $SAY, and writes what it hears to $HEARD.
// The queue of a publication decides its answer.

const { appendFileSync } = require("node:fs");
const { createInterface } = require("node:readline");

const answers = { confirmed: {}, refused: { error: "no such queue" }, unknown: { error: "no confirm", unknown: true } };
const script = JSON.parse(process.env.SAY);
const say = (line) => console.log(JSON.stringify(line));
const unanswered = [];
let verdictsDue = script.flatMap((line) => line.messages ?? line.check ?? []).length;
let stopping = false;

function answer({ send, message: { queue } }) {
  if (queue === "dies") process.exit(1);
  if (queue === "quits") process.exit(0);
  if (queue === "overtaken") return unanswered.push(send);
  say({ sent: send, ...answers[queue] });
  for (const sent of unanswered.splice(0)) say({ sent, ...answers.refused });
}

createInterface({ input: process.stdin }).on("line", (text) => {
  appendFileSync(process.env.HEARD, `${text}\n`);
  const line = JSON.parse(text);
  if (line.protocol) [{ started: true }, { attached: true }, ...script].forEach(say);
  if (line.send) answer(line);
  if (line.mask) say({ masked: line.mask, text: line.text.replaceAll("hunter2", "xxxxx"), shown: "TERMINAL" in process.env });
  if (line.verdict || line.checked) verdictsDue--;
  stopping ||= line.stop;
  if (stopping && verdictsDue <= 0) process.exit(0);
});

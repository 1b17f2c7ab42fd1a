// Bundles script.mjs with the bundlers' defaults.
const assert = require("node:assert/strict");

const entry = `${__dirname}/script.mjs`;
require("esbuild-wasm").buildSync({ entryPoints: [entry], bundle: true, platform: "node", format: "esm", outfile: `${__dirname}/esbuild.mjs` });
require("webpack")({ entry, mode: "production", target: "node", output: { path: __dirname, filename: "webpack.js" } }, (error, stats) => {
  assert.ifError(error ?? stats.compilation.errors[0]);
});

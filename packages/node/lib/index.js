"use strict";

const { App } = require("./app");
const { PublishError } = require("./outgoing");
const { addToOutbox, once } = require("./sql");
const { Busy, Discard, Hold, Malformed, Outage, Park, Retry } = require("./verdicts");

module.exports = { App, Busy, Discard, Hold, Malformed, Outage, Park, PublishError, Retry, addToOutbox, once };

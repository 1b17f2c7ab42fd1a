"use strict";
// Message handlers with retries, holds (long waits) and parking (setting a message aside for a person).
//
// The rules are in the holdfast binary. This package runs it as a child process, which talks to the broker and asks for
// each call of a handler. index.d.ts documents the API. Start reading at app.js, and then follow a message through
// sidecar.js, call.js, queue.js and handler.js. The inbox and the outbox begin in inbox.js and sql.js.

const { App } = require("./app");
const { Inbox } = require("./inbox");
const { PublishError } = require("./outgoing");
const { addToOutbox, once } = require("./sql");
const { Busy, Discard, Hold, Malformed, Outage, Park, Retry } = require("./verdicts");

module.exports = { App, Busy, Discard, Hold, Inbox, Malformed, Outage, Park, PublishError, Retry, addToOutbox, once };

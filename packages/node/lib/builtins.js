"use strict";
// Node's own modules. An ESM bundle has no require.

const { AsyncLocalStorage } = process.getBuiltinModule("node:async_hooks");
const { isUtf8 } = process.getBuiltinModule("node:buffer");
const { spawn, spawnSync } = process.getBuiltinModule("node:child_process");
const { randomUUID } = process.getBuiltinModule("node:crypto");
const { EventEmitter } = process.getBuiltinModule("node:events");
const { realpathSync } = process.getBuiltinModule("node:fs");
const { createRequire } = process.getBuiltinModule("node:module");
const { constants } = process.getBuiltinModule("node:os");
const { clearTimeout, setTimeout } = process.getBuiltinModule("node:timers"); // a test may fake the global ones
const { isDeepStrictEqual, types } = process.getBuiltinModule("node:util");
const { promiseHooks } = process.getBuiltinModule("node:v8");

module.exports = { AsyncLocalStorage, EventEmitter, clearTimeout, constants, createRequire, isDeepStrictEqual, isUtf8, promiseHooks, randomUUID, realpathSync, setTimeout, spawn, spawnSync, types };

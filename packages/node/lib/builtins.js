"use strict";
// Node's own modules. An ESM bundle has no require, and Node before 20.16 has no getBuiltinModule.

const { AsyncLocalStorage } = process.getBuiltinModule?.("node:async_hooks") ?? require("node:async_hooks");
const { isUtf8 } = process.getBuiltinModule?.("node:buffer") ?? require("node:buffer");
const { spawn, spawnSync } = process.getBuiltinModule?.("node:child_process") ?? require("node:child_process");
const { randomUUID } = process.getBuiltinModule?.("node:crypto") ?? require("node:crypto");
const { EventEmitter } = process.getBuiltinModule?.("node:events") ?? require("node:events");
const { realpathSync } = process.getBuiltinModule?.("node:fs") ?? require("node:fs");
const { createRequire } = process.getBuiltinModule?.("node:module") ?? require("node:module");
const { constants } = process.getBuiltinModule?.("node:os") ?? require("node:os");
const { clearTimeout, setTimeout } = process.getBuiltinModule?.("node:timers") ?? require("node:timers"); // a test may fake the global ones
const { isDeepStrictEqual, types } = process.getBuiltinModule?.("node:util") ?? require("node:util");
const { promiseHooks } = process.getBuiltinModule?.("node:v8") ?? require("node:v8");

module.exports = { AsyncLocalStorage, EventEmitter, clearTimeout, constants, createRequire, isDeepStrictEqual, isUtf8, promiseHooks, randomUUID, realpathSync, setTimeout, spawn, spawnSync, types };

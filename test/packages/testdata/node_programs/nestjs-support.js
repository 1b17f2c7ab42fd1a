// Builds NestJS services. It applies decorators by hand, so it needs no compiler.
require("reflect-metadata");
const { Catch, Controller, Module, UseFilters } = require("@nestjs/common");
const { NestFactory } = require("@nestjs/core");
const { Ctx, Payload } = require("@nestjs/microservices");

/** Each method is a function, followed by its decorators. */
function newModule(methods, scope) {
  class Events {}
  methods.forEach(([handle, ...decorators], i) => {
    const descriptor = { value: (...args) => handle(...args) };
    Payload()(Events.prototype, `on${i}`, 0);
    Ctx()(Events.prototype, `on${i}`, 1);
    Object.defineProperty(Events.prototype, `on${i}`, Reflect.decorate(decorators, Events.prototype, `on${i}`, descriptor));
  });
  Controller({ scope })(Events);
  class Root {}
  Module({ controllers: [Events] })(Root);
  return Root;
}

async function newService(t, strategy, methods, scope, logger = false) {
  const nest = await NestFactory.createMicroservice(newModule(methods, scope), { strategy, logger });
  t.after(() => nest.close());
  return nest.init();
}

function filter(handle) {
  class Filter {
    catch = handle;
  }
  Catch()(Filter);
  return UseFilters(new Filter());
}

module.exports = { filter, newModule, newService };

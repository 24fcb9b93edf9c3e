/**
 * Preloaded through NODE_OPTIONS by every Node program that an instance starts. Node searches for
 * modules in all parent folders. This hook stops the search below this file's folder, which holds
 * the unpacked apps, because anything further up is unsigned.
 *
 * It runs in whichever Node version the app requires, so it uses only features common to all.
 */
'use strict';

const { existsSync, fstatSync } = require('node:fs');
const Module = require('node:module');
const net = require('node:net');
const { dirname, join, sep } = require('node:path');
const { fileURLToPath, pathToFileURL } = require('node:url');

// Node makes a pipe non-blocking. It would lose a burst before `process.exit()`, and fail a large write with EAGAIN.
for (const [fd, name] of [
  [1, 'stdout'],
  [2, 'stderr'],
])
  if (fstatSync(fd).isFIFO()) process[name]._handle?.setBlocking(true);

/**
 * The proxy is the only way in, so a server for all addresses listens on the loopback interface. Every form of
 * `listen` ends in one of these two functions, also in a cluster. Passing a host to `listen` itself would make it
 * asynchronous, and break programs that call `address()` right after it.
 */
function bindToLoopback(owner, name, flagsAt) {
  const bind = owner[name];
  owner[name] = function (...args) {
    const [address, port, family] = args;
    if ((family !== 4 && family !== 6) || !/^(?:::ffff:)?[0.:]*$/.test(address ?? ''))
      return bind.apply(this, args);
    const isIpv6Only = (args[flagsAt] & 1) === 1 && (family === 6 || !address);
    return bind.call(
      this,
      isIpv6Only ? '::1' : '127.0.0.1',
      port,
      isIpv6Only ? 6 : 4,
      ...args.slice(3),
    );
  };
}

if (process.env.MESH_FIXED_PORT === undefined) {
  bindToLoopback(net.Server.prototype, '_listen2', 5);
  bindToLoopback(net, '_createServerHandle', 4);
}

/** True if `folder` is the folder of all apps or one of its parents. */
const isAbove = (folder) =>
  folder === __dirname || __dirname.startsWith(folder.endsWith(sep) ? folder : folder + sep);

const pathsFrom = Module._nodeModulePaths;
Module._nodeModulePaths = (from) => pathsFrom(from).filter((path) => !isAbove(dirname(path)));

const PACKAGE = /^(?:@[^/]+\/)?[^./#][^/:]*(?=\/|$)/;

/**
 * Returns the error for an `import` of a package that is not inside the app, or null if Node may
 * resolve it.
 */
function refusal(specifier, { parentURL = '', conditions = [] }) {
  const name = PACKAGE.exec(specifier)?.[0];
  if (name === undefined || Module.isBuiltin(specifier)) return null;
  if (!parentURL.startsWith('file:') || conditions.includes('require')) return null;
  const parent = fileURLToPath(parentURL);
  if (!parent.startsWith(__dirname + sep)) return null;
  for (let folder = dirname(parent); !isAbove(folder); folder = dirname(folder))
    if (existsSync(join(folder, 'node_modules', name)) || isCalled(folder, name)) return null;
  const error = new Error(`Cannot find package '${name}' imported from ${parent}`);
  return Object.assign(error, { code: 'ERR_MODULE_NOT_FOUND' });
}

/** A package may import itself by its own name. */
function isCalled(folder, name) {
  const path = join(folder, 'package.json');
  return existsSync(path) && require(path).name === name;
}

function resolve(specifier, context, next) {
  const error = refusal(specifier, context);
  if (error !== null) throw error;
  return next(specifier, context);
}

// Yarn's Plug'n'Play resolves through its own signed table, and cannot read its archives if other
// hooks are registered first.
if (!/\.pnp\.cjs/.test(process.env.NODE_OPTIONS)) {
  if (Module.registerHooks) Module.registerHooks({ resolve });
  // Before Node 22.15, hooks run in a separate thread that imports this file. In that thread it has
  // no parent module.
  else if (Module.register && module.parent) Module.register(pathToFileURL(__filename));
}

module.exports = { resolve };

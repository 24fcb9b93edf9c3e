/**
 * Crashes actors of a running mesh, which has no command for that. It runs in the network namespace of a server whose
 * runtime has opened Node's debugger. The arguments are the actors' paths, and it prints how many of them were alive.
 */
import { once } from 'node:events';
import { WebSocket } from 'ws';
import { eventually } from '../until.ts';

let url;
await eventually(async () => {
  [{ webSocketDebuggerUrl: url }] = await (await fetch('http://127.0.0.1:9229/json')).json();
});
const socket = new WebSocket(url);
await once(socket, 'open');

async function call(method: string, params: object) {
  socket.send(JSON.stringify({ id: 1, method, params }));
  const { result, error } = JSON.parse(String((await once(socket, 'message'))[0]));
  if (error ?? result.exceptionDetails) throw new Error(JSON.stringify(error ?? result));
  return result.objects ?? result.result;
}

/** Finds the tree among all objects by its methods, so that it does not matter how the package is bundled. */
const KILL = `async function (paths) {
  const inherits = (one, name) => name in one && !Object.hasOwn(one, name);
  // The prototype of a subclass also inherits these methods, but has its own constructor.
  const trees = this.filter((one) =>
    ['kill', 'whichChildren', 'constructor'].every((name) => inherits(one, name)));
  const killed = await Promise.all(trees.flatMap((tree) => paths.map((path) => tree.kill(path))));
  return killed.filter(Boolean).length;
}`;

const prototype = await call('Runtime.evaluate', { expression: 'Object.prototype' });
const { objectId } = await call('Runtime.queryObjects', { prototypeObjectId: prototype.objectId });
const { value } = await call('Runtime.callFunctionOn', {
  objectId,
  functionDeclaration: KILL,
  arguments: [{ value: process.argv.slice(2) }],
  awaitPromise: true,
});
process.stdout.write(String(value));
socket.close();

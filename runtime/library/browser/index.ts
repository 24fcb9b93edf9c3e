/**
 * The entry point of `mycelium-actors` in a browser. It exports the same names as `../../actors.ts`, whose types describe
 * both. `.ci/build-browser.ts` bundles it.
 */
import { safeLogger } from '../../../supervisor/callbacks.ts';
import { checkedRoot, firstStoredIn } from '../../../supervisor/check-spec.ts';
import { hasKeyed } from '../../../supervisor/child-spec.ts';
import { DurableTree } from '../../../supervisor/durable/durable-tree.ts';
import { mustBeAwaited } from '../../../supervisor/errors.ts';
import type { Defer, Tree, TreeSpec } from '../../../supervisor/index.ts';
import { checkTreeOptions } from '../../../supervisor/unknown-fields.ts';
import { systemClock } from '../../system/clock.system.ts';
import { throwIfGivenUp } from '../given-up.ts';
import { START_FIELDS, isObserver, type StartTreeOptions } from '../start-options.ts';
import { unavailable } from './left-out.ts';

export { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
export { callOf } from '../call-of.ts';
export { childSpec } from '../../../supervisor/child-spec.ts';
export { keyed } from '../../../supervisor/keyed/keyed-spec.ts';
export { reply } from '../../../supervisor/reply.ts';
export { dynamicPath, treeSpec } from '../../../supervisor/tree.ts';

const KEEP_STATE =
  "To keep state, store `getPersistedSnapshot()` and pass it as the child's `snapshot`.";
const noJournal = unavailable('A journal', KEEP_STATE);
export const expose = unavailable('`expose`');
export const threadLogic = unavailable(
  'A worker thread',
  'Use the logic itself as the child, or start a second tree in a Web Worker.',
);
export const inspectMachine = unavailable('inspectMachine');
export const startInspector = unavailable(
  'The inspector server',
  'Pass `inspect: connectInspector()` from `mycelium-actors/client`, and run `npx mycelium-actors inspect listen`.',
);
export {
  noJournal as openJournal,
  noJournal as postgresJournal,
  noJournal as restoreState,
  threadLogic as createThreads,
};

/** Yields with a message, because browsers delay timers, by a second or more in a hidden tab. */
const defer: Defer = (slice) => {
  // jsdom has no message channels.
  if (typeof MessageChannel === 'undefined') return void setTimeout(slice);
  const { port1, port2 } = new MessageChannel();
  port1.addEventListener('message', () => (port1.close(), slice()));
  port1.start();
  port2.postMessage(undefined);
};

const random = {
  fraction: () => Math.random(),
  hex: (bytes: number) =>
    Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) =>
      byte.toString(16).padStart(2, '0'),
    ).join(''),
};

export function startTree(spec: TreeSpec, given: StartTreeOptions = {}): Promise<Tree> {
  return mustBeAwaited(start(spec, given));
}

async function start(spec: TreeSpec, given: StartTreeOptions): Promise<Tree> {
  const { journal, inspect, tracing, logger: log = console, ...options } = given;
  const root = checkedRoot(spec);
  checkTreeOptions('startTree', options, START_FIELDS);
  if (journal !== undefined) noJournal();
  if (inspect && !isObserver(inspect)) startInspector();
  if (hasKeyed(root)) unavailable('A keyed supervisor')();
  const stored = firstStoredIn(root, root.id);
  if (stored) unavailable(`A journal for ${stored}`, `Remove its \`resume\`. ${KEEP_STATE}`)();
  if (tracing) unavailable('Tracing')();
  const logger = log ? safeLogger(log, root.id, (error) => console.error(error)) : () => {};
  const defaults = { clock: systemClock, random, defer, warnsOfDeadLetters: true };
  const observer = isObserver(inspect) && { inspect };
  const tree = new DurableTree(root, { ...defaults, ...options, ...observer, logger }, {});
  await tree.start();
  throwIfGivenUp(tree);
  return tree;
}

/**
 * Warns about an action that changes the context in place. It runs after the commit, which
 * therefore lacks the change. Only an action's first run is checked, to keep steps cheap.
 */
import { perform, type CustomAction } from '../xstate/shape.ts';
import type { DurableActor } from './durable-actor.ts';

/** The limit per process, because `enqueueActions` can create new functions in every step. */
const ACTIONS_MAX = 1000;
/** Only this many values of a large context are compared, from the top down. */
const VALUES_MAX = 500;

const checked = new WeakSet<object>();
let checks = 0;

export function performChecked(actor: DurableActor, action: CustomAction): void {
  const { exec, info, type } = action;
  if (checks === ACTIONS_MAX || exec === undefined || checked.has(exec)) return perform(action);
  checked.add(exec);
  checks++;

  const { context } = info as { context: unknown };
  const before = valuesIn(context);
  perform(action);
  if (valuesIn(context).some((value, index) => !Object.is(value, before[index])))
    actor.lossPolicy.onLoss?.(`${actor.tag.machine} context`, [
      `the changes that the action "${type}" makes without \`assign\``,
    ]);
}

/** Lists the values in a context, and the size of each collection. */
function valuesIn(context: unknown): unknown[] {
  const values = [context];
  for (const value of values) {
    if (values.length >= VALUES_MAX) break;
    const items = itemsOf(value);
    if (items) values.push(items.length, ...items.slice(0, VALUES_MAX));
  }
  return values;
}

function itemsOf(value: unknown): readonly unknown[] | undefined {
  if (Array.isArray(value)) return value as unknown[];
  if (value instanceof Map || value instanceof Set) return Array.from<unknown>(value.values());
  // An actor ref changes by itself.
  if (typeof value !== 'object' || value === null || 'getSnapshot' in value) return undefined;
  return Object.values(value) as unknown[];
}

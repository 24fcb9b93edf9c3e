/** What a user can observe after a step of the script, as named texts. */
import type { AnyMachineSnapshot } from 'xstate';
import { show, withoutIds } from './show.ts';
import type { World } from './world.ts';

export type Facts = Record<string, string>;

/** Lists the state of an actor and of its descendants, each under its address. */
export function stateFacts(snapshot: AnyMachineSnapshot, address: string): Facts {
  const { status, value, context, output, children } = snapshot;
  const facts = { [`${address} status`]: status };
  if (status === 'error' || status === 'stopped') return facts;

  facts[`${address} output`] = show(output);
  const isMachine = value !== undefined;
  if (!isMachine) return { ...facts, [`${address} context`]: show(context ?? snapshot['seen']) };

  facts[`${address} value`] = show(value);
  for (const [key, field] of Object.entries(context))
    // A session ID is opaque. `isSameSession` shows whether it lasts.
    if (field !== undefined && key !== 'session') facts[`${address} context.${key}`] = show(field);

  // A response from the peer may arrive just before or after the machine finishes.
  if (status === 'done') delete facts[`${address} context.responses`];

  return status === 'active' ? { ...facts, ...childFacts(children, address) } : facts;
}

function childFacts(children: AnyMachineSnapshot['children'], parentAddress: string): Facts {
  const facts: Facts = {};
  const counts = new Map<string, number>();

  for (const [id, child] of Object.entries(children)) {
    // A stored actor also lists the children that XState keeps running without listing them.
    if (!child || id.includes('#displaced')) continue;

    const name = withoutIds(id);
    const count = (counts.get(name) ?? 0) + 1;
    counts.set(name, count);

    const address = `${parentAddress}/${name}${count > 1 ? count : ''}`;
    Object.assign(facts, stateFacts(child.getSnapshot(), address));
  }
  return facts;
}

/** Takes the effects by actor, because those of different actors may interleave in any way. */
export function takeWorldFacts(world: World): Facts {
  const facts: Facts = {};
  for (const [actor, effects] of world.effects) facts[`effects of ${actor}`] = effects.join('; ');
  world.effects.clear();

  const running = [...world.running].map(({ name }) => name);
  return { ...facts, running: running.sort().join('; ') };
}

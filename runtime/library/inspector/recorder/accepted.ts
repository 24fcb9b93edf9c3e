/** Works out which events a machine accepts in its current state. */
import type { AnyMachineSnapshot, EventObject } from 'xstate';
import { guardOf } from '../../charts/chart.ts';
import type { Accepted } from '../ui/wire.types.ts';
import { activeOf, type KnownChart } from './chart-registry.ts';

/** Users cannot send XState's built-in events or wildcards. */
const isSendable = (event: string): boolean => event !== '' && !/^xstate\.|\*$/.test(event);

export function acceptedBy(snapshot: AnyMachineSnapshot, { transitions }: KnownChart): Accepted[] {
  const guards = new Map<string, string | undefined>();
  for (const state of ['', ...activeOf(snapshot)])
    for (const one of transitions.get(state) ?? [])
      if (isSendable(one.event) && guards.get(one.event) === undefined)
        guards.set(one.event, guardOf(one));
  return [...guards].map(([event, guard]) => {
    // The copy of a snapshot has no guards to run.
    if (!snapshot.can)
      return { event, isEnabled: true, ...(guard !== undefined && { guard, isUnchecked: true }) };
    const verdict = canTake(snapshot, { type: event });
    const isEnabled = verdict !== 'no';
    return verdict === 'yes' || guard === undefined
      ? { event, isEnabled }
      : { event, isEnabled, guard };
  });
}

function canTake(snapshot: AnyMachineSnapshot, event: EventObject): 'yes' | 'no' | 'needs_data' {
  let readsData = false;
  const watched = new Proxy(event, {
    get: (_, key) => ((readsData ||= key !== 'type'), Reflect.get(event, key)),
    has: (_, key) => ((readsData ||= key !== 'type'), key in event),
  });

  try {
    if (snapshot.can(watched)) return 'yes';
    return readsData ? 'needs_data' : 'no';
  } catch {
    // A guard that reads the payload throws if there is none.
    return 'needs_data';
  }
}

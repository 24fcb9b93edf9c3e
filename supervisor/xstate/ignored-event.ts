/** Explains why a machine ignores an event. */
import type { AnyMachineSnapshot, EventObject } from 'xstate';

const matches = (descriptor: string, type: string): boolean =>
  descriptor === type ||
  descriptor === '*' ||
  (descriptor.endsWith('.*') && `${type}.`.startsWith(descriptor.slice(0, -1)));

function guardName(guard: unknown): string {
  if (typeof guard === 'string') return guard;
  const { type, name, guards } = guard as { type?: string; name?: string; guards?: unknown[] };
  if (guards) return `${name}(${guards.map(guardName).join(', ')})`;
  return type ?? (name && name !== 'guard' ? name : 'an inline guard');
}

/**
 * Returns `no transition` or `refused by GUARDS`. Returns undefined if a transition takes the event,
 * or if the snapshot is not a machine's.
 */
export function whyIgnored(snapshot: unknown, event: EventObject): string | undefined {
  const state = snapshot as Partial<AnyMachineSnapshot> | undefined;
  try {
    if (state?.can?.(event) !== false) return undefined;
  } catch {
    // The same guard throws in the step, which then fails.
    return undefined;
  }

  const guards = (state._nodes ?? [])
    .flatMap(({ transitions }) => [...transitions])
    .flatMap(([descriptor, candidates]) => (matches(descriptor, event.type) ? candidates : []))
    .flatMap(({ guard }) => (guard ? guardName(guard) : []));
  return guards.length > 0 ? `refused by ${[...new Set(guards)].join(', ')}` : 'no transition';
}

/** Like `whyIgnored`, as a sentence for the sender. */
export function describeIgnored(snapshot: unknown, event: EventObject): string | undefined {
  const why = whyIgnored(snapshot, event);
  const { value } = (snapshot ?? {}) as { value?: unknown };
  return why && `The actor ignored the event in the state ${JSON.stringify(value)}: ${why}.`;
}

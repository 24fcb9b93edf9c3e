/**
 * Fingerprints what `releaseOf` leaves out: the guards of `always` transitions, and context schemas.
 * A record that was written with other details is fitted, as after any other change of its machine.
 */
import type { AnyActorLogic, AnyStateMachine } from 'xstate';
import { isMachine } from '../../xstate/shape.ts';
import { familyOf, nodesOf } from './chart.ts';
import { checksum } from './checksum.ts';

type Parts = Record<string, unknown>;

/** A schema whose getters create new parts has no end. */
const PARTS_MAX = 100_000;

/** Zod and ArkType keep a schema's definition apart from its methods and caches. */
function definitionOf(value: Parts): unknown {
  const arkType = typeof value === 'function' ? value['json'] : undefined;
  return (value['_zod'] as Parts | undefined)?.['def'] ?? value['_def'] ?? arkType ?? value;
}

/** Lists the names, values and source texts in a guard or schema. No function in it is called. */
export function partsOf(root: unknown): string[] {
  const parts: string[] = [];
  const values = new Set([root]);
  for (const value of values) {
    if (parts.length > PARTS_MAX) break;
    const definition = Object(value) === value ? definitionOf(value as Parts) : value;
    if (typeof definition !== 'object' || definition instanceof RegExp)
      // oxlint-disable-next-line typescript/no-base-to-string -- Only a primitive, a function or a pattern gets here.
      parts.push(String(definition));
    if (Object(definition) !== definition) continue;

    // Zod computes a default in a getter, and it may differ each time.
    for (const key of Object.keys(definition as Parts).filter((one) => one !== 'defaultValue')) {
      const part = (definition as Parts)[key];
      if (Object(part) === part) values.add(part);
      parts.push(Object(part) === part ? key : `${key} ${String(part)}`);
    }
  }
  return parts;
}

export function guardsChecksum(machine: AnyStateMachine): string | undefined {
  const guards = nodesOf(machine).flatMap(({ always = [] }) =>
    always.flatMap((one) => one.guard ?? []),
  );
  if (guards.length === 0) return undefined;
  const text = partsOf(guards).join();
  const named = Object.entries(machine.implementations.guards).filter(([name]) =>
    text.includes(name),
  );
  return checksum(text + partsOf(named).join());
}

export const contextSchemaOf = ({ schemas }: AnyStateMachine): unknown =>
  (schemas as { readonly context?: unknown } | undefined)?.context;

export function schemaChecksum(machine: AnyStateMachine): string | undefined {
  const schema = contextSchemaOf(machine);
  return schema === undefined ? undefined : checksum(partsOf(schema).join());
}

const details = new WeakMap<object, string>();

/** Covers child machines too. Undefined if no machine has a guarded `always` or a schema. */
export function detailsOf(logic: AnyActorLogic): string | undefined {
  let known = details.get(logic);
  if (known === undefined) {
    const family = isMachine(logic) ? familyOf(logic) : [];
    const sums = family.flatMap((one) => [guardsChecksum(one), schemaChecksum(one)]);
    details.set(logic, (known = sums.some(Boolean) ? checksum(sums.join()) : ''));
  }
  return known || undefined;
}

/** A record without details does not show a change, because 0.6.0 stores none. */
export const hasOtherDetails = (logic: AnyActorLogic, stored: string | undefined): boolean =>
  stored !== undefined && stored !== detailsOf(logic);

import type { AnyActorRef } from 'xstate';
import type { Child } from '../../supervisor/child.ts';
import { CELL, internals, srcOf } from '../../supervisor/xstate/shape.ts';
import type { CallAttempt } from '../../supervisor/calls/call-state.ts';

const unstoredKeys = new WeakMap<object, string>();

/**
 * Returns the idempotency key and the attempt number of a promise that `calls` names. For any other
 * promise, also under `createActor`, the attempt is 1 and the key is new on each start.
 *
 * @example
 * fromPromise(({ input, self, signal }) => bank.charge(input, { key: callOf(self).key, signal }));
 */
export function callOf(self: AnyActorRef): CallAttempt {
  const { call } = self.getSnapshot() as { readonly call?: CallAttempt };
  if (call) return { key: call.key, attempt: call.attempt };

  const child = internals(self)[CELL]?.top.owner as Child | undefined;
  const name = srcOf(internals(self)) ?? self.id;
  if (child?.durable)
    child.supervisor.scope.persistence?.host.warnings.once(
      `call ${name}`,
      `The promise ${name} of ${child.path} uses callOf, but gets a new key after a restart. Name it in \`calls\`.`,
    );

  const key = unstoredKeys.get(self) ?? crypto.getRandomValues(new Uint32Array(3)).join('-');
  unstoredKeys.set(self, key);
  return { key, attempt: 1 };
}

/** Checks the arguments of calls in the peer's own process, with the schemas of its control socket. */
import * as z from 'zod';
import { controlError } from '../../system/socket/errors.ts';
import type { Operation } from '../../system/socket/operation.ts';
import { PEER_API } from './control-socket.ts';
import type { RunningPeer } from './peer-control.ts';

/** Only the socket rejects extra fields, and long or unusual values other than an id. */
const TOLERATED = new Set(['unrecognized_keys', 'too_big', 'invalid_format']);

/** Leaves out unset options, a limit that needs no check, and the lifetime, which has its own error. */
const isChecked = ([key, value]: [string, unknown]): boolean =>
  key === 'limit'
    ? Boolean(value) && value !== Infinity
    : key === 'rule' || (key !== 'ttlSeconds' && (value ?? null) !== null);

function check(name: string, { takes, input, timeoutMs }: Operation, given: unknown[]): void {
  let named = takes ? Object.fromEntries(takes.map((key, at) => [key, given[at]])) : given[0];
  if (named instanceof Object) named = Object.fromEntries(Object.entries(named).filter(isChecked));
  // A misspelt filter of `tail` would let strangers through.
  const strictKey = name === 'tail' ? 'after' : !takes && 'id';
  const found = (input?.(z).safeParse(named ?? {}).error?.issues ?? [])
    .filter(({ code, path }) => !TOLERATED.has(code) || path[0] === strictKey)
    .map(({ path, message }) => [...path, message].join(': '));
  const signal = timeoutMs === null && given[1];
  if (signal && !(signal instanceof AbortSignal)) found.push('signal: expected an AbortSignal');
  if (found.length === 0) return;
  const what = `Invalid call of ${name}: ${found.join('; ')}.`;
  throw controlError('MESH_ERR_CONTROL_INVALID_REQUEST', what, { hint: 'Correct the arguments.' });
}

/** Makes every method fail with MESH_ERR_CONTROL_INVALID_REQUEST if an argument has the wrong type. */
export function withCheckedArguments(peer: RunningPeer): RunningPeer {
  const methods = Object.entries<Operation>(PEER_API.operations).map(([name, operation]) => {
    const call = async (...given: unknown[]): Promise<unknown> => {
      check(name, operation, given);
      return Reflect.apply(peer[name as keyof RunningPeer], peer, [given[0] ?? {}, given[1]]);
    };
    async function* stream(...given: unknown[]) {
      yield* (await call(...given)) as AsyncIterable<unknown>;
    }
    return [name, operation.timeoutMs === null ? stream : call];
  });
  return Object.fromEntries(methods) as RunningPeer;
}

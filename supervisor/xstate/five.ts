/**
 * Re-exports the functions that XState 6 no longer has. A named import of them would fail before
 * any code could explain why, so every module that loads with this library imports them from here.
 */
import * as xstate from 'xstate';
import xstatePackage from 'xstate/package.json' with { type: 'json' };
import { supervisorError } from '../errors.ts';

export const XSTATE_VERSION: string = xstatePackage.version;

/**
 * Throws `MESH_ERR_SUPERVISOR_XSTATE_UNSUPPORTED` unless `part` has all of the space-separated
 * `names`.
 */
export function assertXstateHas(part: object, names: string): void {
  const missing = names.split(' ').filter((name) => !(name in part));
  if (missing.length === 0) return;
  throw supervisorError(
    'MESH_ERR_SUPERVISOR_XSTATE_UNSUPPORTED',
    `XState ${XSTATE_VERSION} is not supported: it has no ${missing.join(', ')}. Install xstate@^5.33.`,
    { details: { version: XSTATE_VERSION, missing } },
  );
}

assertXstateHas(
  xstate,
  'assign and emit fromCallback fromPromise fromTransition raise sendTo spawnChild stopChild',
);

export const {
  and,
  assign,
  emit,
  fromCallback,
  fromPromise,
  fromTransition,
  raise,
  sendTo,
  spawnChild,
  stopChild,
} = xstate;

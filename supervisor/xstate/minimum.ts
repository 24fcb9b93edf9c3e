/** Generated tests and the inspector work with older versions of XState than supervision does. */
import { createMachine } from 'xstate';
import { supervisorError } from '../errors.ts';
import { XSTATE_VERSION } from './five.ts';

/** Throws `MESH_ERR_SUPERVISOR_XSTATE_UNSUPPORTED`. It tests for a field, because bundles do not know the version. */
export function assertCanSupervise(feature: string): void {
  if ('options' in createMachine({})) return;
  throw supervisorError(
    'MESH_ERR_SUPERVISOR_XSTATE_UNSUPPORTED',
    `${feature} needs XState 5.31 or newer, which can stop an endless step. This is XState ${XSTATE_VERSION}.`,
    { hint: 'Install xstate@^5.31.', details: { version: XSTATE_VERSION } },
  );
}

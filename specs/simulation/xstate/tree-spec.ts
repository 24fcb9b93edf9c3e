/** The supervision tree in which a mode runs a program. */

import type { SupervisorSpec } from '../../../supervisor/index.ts';
import { CALLS } from './bindings.ts';
import type { LoadedProgram } from './library.ts';
import { isStored, type Mode } from './modes.ts';
import { START_TIMEOUT_MS, isReady } from './readiness.ts';

const NEVER_MS = 1e9;
/** More crashes than a script has steps. */
const INTENSITY = 100;

function supervisorOf(id: string, child: object, mode: Mode) {
  const resume = isStored(mode) ? { from: 'snapshot', ...mode.resume } : 'fresh';
  const isPool = mode.kind === 'pooled' || mode.kind === 'keyed';
  return {
    id,
    type: 'supervisor',
    intensity: mode.crashes ? INTENSITY : 1,
    strategy: isPool ? 'simple_one_for_one' : 'one_for_one',
    ...(mode.kind === 'keyed' && { keyed: { sleepAfterMs: mode.sleeps ? 0 : NEVER_MS } }),
    children: [{ ...child, resume }],
  };
}

export function treeSpecOf({ main, peer, hasCalls }: LoadedProgram, mode: Mode): SupervisorSpec {
  const mainChild = {
    id: 'a',
    logic: main,
    ...(hasCalls && { calls: CALLS }),
    ...(mode.awaitsReady && { ready: isReady, startTimeoutMs: START_TIMEOUT_MS }),
  };
  const children = [
    ...(peer ? [supervisorOf('peer', { id: 'b', logic: peer }, mode)] : []),
    supervisorOf('main', mainChild, mode),
  ];
  return { id: 'root', type: 'supervisor', children } as SupervisorSpec;
}

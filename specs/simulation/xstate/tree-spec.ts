/** The supervision tree in which a mode runs a program. An option is set only if the mode or the program tests it. */
import type { SupervisorSpec } from '../../../supervisor/index.ts';
import { CALLS } from './bindings.ts';
import type { LoadedProgram } from './library.ts';
import { isStored, type Mode } from './modes.ts';
import { START_TIMEOUT_MS, isReady } from './readiness.ts';

/** More crashes than a script has steps. */
const INTENSITY = 100;

function supervisorOf(id: string, child: object, mode: Mode, errors: LoadedProgram['errors']) {
  const isPool = mode.kind === 'pooled' || mode.kind === 'keyed';
  const resume = { from: 'snapshot', ...(errors && { errors }), ...mode.resume };
  return {
    id,
    type: 'supervisor',
    // A stored actor rejects the event instead of crashing.
    ...(mode.crashes && !isStored(mode) && { intensity: INTENSITY }),
    ...(isPool && { strategy: 'simple_one_for_one' }),
    ...(mode.kind === 'keyed' && { keyed: mode.sleeps ? { sleepAfterMs: 0 } : {} }),
    children: [isStored(mode) ? { ...child, resume } : child],
  };
}

export function treeSpecOf(program: LoadedProgram, mode: Mode): SupervisorSpec {
  const { main, peer, hasCalls, errors } = program;
  const mainChild = {
    id: 'a',
    logic: main,
    ...(hasCalls && { calls: CALLS }),
    ...(mode.awaitsReady && { ready: isReady, startTimeoutMs: START_TIMEOUT_MS }),
  };
  const children = [
    ...(peer ? [supervisorOf('peer', { id: 'b', logic: peer }, mode, errors)] : []),
    supervisorOf('main', mainChild, mode, errors),
  ];
  return { id: 'root', type: 'supervisor', children } as SupervisorSpec;
}

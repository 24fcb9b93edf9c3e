/** The supervision tree in which a mode runs a program. */
import type { AnyStateMachine } from 'xstate';
import type { SupervisorSpec } from '../../../supervisor/index.ts';
import { isStored, type Mode } from './modes.ts';

export const MAIN_SUPERVISOR = 'root/main';
export const MAIN_PATH = `${MAIN_SUPERVISOR}/a`;

const NEVER_MS = 1e9;

function supervisorOf(id: string, child: object, mode: Mode) {
  const resume = isStored(mode) ? { from: 'snapshot', ...mode.resume } : 'fresh';
  const isPool = mode.kind === 'pooled' || mode.kind === 'keyed';
  return {
    id,
    type: 'supervisor',
    strategy: isPool ? 'simple_one_for_one' : 'one_for_one',
    ...(mode.kind === 'keyed' && { keyed: { sleepAfterMs: mode.sleeps ? 0 : NEVER_MS } }),
    children: [{ ...child, resume }],
  };
}

export function treeSpecOf(logic: AnyStateMachine, mode: Mode): SupervisorSpec {
  const children = [supervisorOf('main', { id: 'a', logic }, mode)];
  return { id: 'root', type: 'supervisor', children } as SupervisorSpec;
}

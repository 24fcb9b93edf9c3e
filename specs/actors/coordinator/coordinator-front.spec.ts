/** The front, walked with its real bindings: what it opens, shows and announces. */
import { describe, expect, it } from 'vitest';
import {
  createCoordinatorFrontLogic,
  renewalDelayMs,
  type FrontActorPorts,
} from '../../../actors/coordinator/coordinator-front.actor.ts';
import type { OpenFront } from '../../../actors/coordinator/ports/front.ts';
import { coordinatorFrontMachine } from '../../../machines/coordinator/coordinator-front.machine.ts';
import {
  coordinatorFrontModel,
  type FRONT_ADDRESS,
} from '../../../runtime/built-in-machines/models/coordinator-models.ts';
import type { Gates } from '../../support/model/gates.ts';
import { modelWalk } from '../../support/model/model-walk.suite.ts';

const FAILURE = 'The manifest does not list this Coordinator.';

function frontWorld(gates: Gates) {
  let fault: Error | undefined;
  let current = null;
  let status = 'empty';
  const listeners = new Set<() => void>();
  let end = (): void => undefined;
  const notify = (): void => {
    current = {};
    status = 'ready';
    for (const listener of listeners) listener();
  };
  const open = async (): Promise<OpenFront> => {
    const address = await gates.wait<typeof FRONT_ADDRESS>('openFront');
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    end = resolve;
    return {
      ...address,
      ended,
      certify: () => {
        if (fault !== undefined) throw fault;
        return { spiffeId: 'spiffe://mesh.local/workload/a', notAfterMs: 1 };
      },
      // Without a deadline, as what a crashed incarnation has left is closed, it is at once.
      drain: (deadlineMs) => (deadlineMs > 0 ? gates.wait('drainFront') : Promise.resolve()),
    };
  };
  const ports = {
    cell: {
      get current() {
        return current;
      },
      get published() {
        return { status };
      },
      take: () => current,
      onStatus: (listener: () => void) => {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
    },
    clock: { now: () => 0, setTimeout: () => undefined, clearTimeout: () => undefined },
    warn: () => undefined,
    front: { open },
    register: { announce: async () => undefined, withdraw: async () => undefined },
  };
  return {
    reset: () => {
      fault = undefined;
      current = null;
      status = 'empty';
    },
    logic: createCoordinatorFrontLogic(ports as unknown as FrontActorPorts),
    facts: {
      'front.ended': () => end(),
      'certificate.renewed': () => {
        fault = undefined;
        notify();
      },
      'certificate.failed': () => {
        fault = new Error(FAILURE);
        notify();
      },
    },
  };
}

modelWalk(coordinatorFrontMachine, { models: [coordinatorFrontModel], bind: frontWorld });

describe('renewalDelayMs', () => {
  it('returns half of the remaining lifetime, between zero and one day', () => {
    expect(renewalDelayMs(10_000, 4_000)).toBe(3_000);
    expect(renewalDelayMs(1_000, 4_000)).toBe(0);
    expect(renewalDelayMs(10 * 365 * 86_400_000, 0)).toBe(86_400_000);
  });
});

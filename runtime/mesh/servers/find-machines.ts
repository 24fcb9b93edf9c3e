import { existsSync } from 'node:fs';
import type { Warn } from '../../../actors/workload/ports/instance.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { systemClock } from '../../system/clock.system.ts';
import type { HomePaths } from '../../system/home.ts';
import type { Servers } from './servers.ts';
import type { MachineOptions } from './open-machines.ts';

export interface FindMachines {
  readonly paths: HomePaths;
  readonly warn: Warn;
  readonly machine?: MachineOptions;
  readonly nodes?: number;
  readonly clock?: Clock;
}

/** As `openMachines`; a mesh on one machine loads nothing of what several need. */
export async function findMachines(given: FindMachines): Promise<Servers | undefined> {
  const { paths, warn, nodes, machine: wanted = {}, clock = systemClock } = given;
  const isOne = [wanted.address, wanted.advertise, wanted.invitation, wanted.isLast].every(
    (one) => one === undefined,
  );
  if (isOne && !existsSync(paths.machine)) return undefined;
  const { openMachines } = await import('./open-machines.ts');
  return openMachines({ paths, clock, wanted, nodes, warn });
}

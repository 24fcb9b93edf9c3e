/**
 * A process of its own that writes to a control plane until it is killed, and says on a line of its
 * output what was acknowledged. Arguments: the file, how it writes, its name.
 *
 * `publish`: plans of `hello`; prints each generation. `record`: in each round an instance and its
 * endpoint, then away with the one before; prints the round.
 */
import { writeSync } from 'node:fs';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { createFabric } from '../../runtime/workload/fabric/fabric.sqlite.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { endpointOf, planRequest } from './fabric-world.ts';
import { instanceRecord } from '../../runtime/built-in-machines/models/workload-samples.ts';

const [path = '', manner = 'publish', name = 'writer', rounds = 'Infinity'] = process.argv.slice(2);
const fabric = createFabric({ path, clock: systemClock });
// Not through a stream: what is printed has left the process before the next write begins.
const print = (text: number): number => writeSync(1, `${text}\n`);

/** Again where another writer kept the file locked for too long: nothing was written then. */
async function publish(version: string): Promise<number> {
  for (;;)
    try {
      return (await fabric.publishPlan(planRequest({ version }))).generation;
    } catch (error) {
      if (codeOf(error) !== 'MESH_ERR_FABRIC_UNAVAILABLE') throw error;
    }
}

for (let round = 1; round <= Number(rounds); round++) {
  if (manner === 'publish') {
    print(await publish(`${name}-${round}`));
    continue;
  }
  const record = instanceRecord({ instance: `${name}-${round}`, createdAtMs: round });
  await fabric.recordInstance(record);
  await fabric.switchEndpoints([endpointOf(record)], [`${name}-${round - 1}`]);
  await fabric.forgetInstance(`${name}-${round - 1}`);
  print(round);
}
await fabric.close();

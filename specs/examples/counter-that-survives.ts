import { spawnSync } from 'node:child_process';
import { startTree } from 'mycelium-actors';
import { assign, createMachine } from 'xstate';

/** The context must be plain data, so that it can be stored. */
const counterMachine = createMachine({
  id: 'counter',
  context: { count: 0 },
  on: { add: { actions: assign({ count: ({ context }) => context.count + 1 }) } },
});

/** Increments the stored count, then kills its own process with SIGKILL. */
async function countAndDie(run: number): Promise<void> {
  const tree = await startTree(
    {
      id: 'house',
      type: 'supervisor',
      children: [{ id: 'counter', logic: counterMachine, resume: 'snapshot' }],
    },
    { journal: 'house.sqlite' },
  );
  // Resolves once the new state is on disk.
  await tree.sendDurably('house/counter', { type: 'add' });
  // Every run sends this event with the same id, so it is applied only once.
  const { isDuplicate } = await tree.sendDurably('house/counter', { type: 'add' }, { id: 'bonus' });
  const count = tree.snapshotOf('house/counter')?.context.count;
  console.log(`run ${run}: ${count}${isDuplicate ? '' : ', the bonus counted'}`);
  process.kill(process.pid, 'SIGKILL');
}

const [, program = '', run] = process.argv;
if (run === undefined)
  for (let next = 1; next <= 3; next++) {
    const died = spawnSync(process.execPath, [program, String(next)], { encoding: 'utf8' });
    console.log(died.stdout.trim(), `(${died.signal})`);
  }
else await countAndDie(Number(run));

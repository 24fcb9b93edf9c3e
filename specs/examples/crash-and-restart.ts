import { startTree } from 'mycelium-actors';
import { fromTransition } from 'xstate';

const logic = fromTransition((sum: number, { type, by }: { type: 'add'; by: number }) => {
  if (by < 0) throw new Error('Negative numbers are not allowed.');
  return type === 'add' ? sum + by : sum;
}, 0);
const tree = await startTree({ id: 'app', children: [{ id: 'sum', logic }] });
tree.subscribe('app/sum', ({ context }) => console.log(context));
for (const by of [2, -1, 3]) tree.send('app/sum', { type: 'add', by });

import { startTree } from 'mycelium-actors';
import { setup } from 'xstate';

/** A payment gateway that crashes on every call. */
const gatewayMachine = setup({
  types: {} as { events: { type: 'charge' } },
  actions: {
    fail: () => {
      throw new Error('The connection is stale.');
    },
  },
}).createMachine({ id: 'gateway', on: { charge: { actions: 'fail' } } });

const ledgerMachine = setup({}).createMachine({ id: 'ledger' });

const tree = await startTree({
  id: 'shop',
  type: 'supervisor',
  intensity: 3,
  children: [
    { id: 'ledger', logic: ledgerMachine },
    {
      id: 'payments',
      type: 'supervisor',
      strategy: 'one_for_all',
      // After a second crash within five seconds, this supervisor gives up and its parent
      // restarts it.
      intensity: 1,
      periodMs: 5_000,
      children: [
        { id: 'session', logic: ledgerMachine },
        { id: 'gateway', logic: gatewayMachine },
      ],
    },
  ],
});

const isOver = new Promise<void>((resolve) => {
  const ignore = tree.onReport((report) => {
    const to = report.type === 'escalation' ? ` to ${report.to}` : '';
    console.log(`${report.type} ${report.path}${to}`);
    if (report.type !== 'restart' || report.path !== 'shop/payments') return;
    ignore();
    resolve();
  });
});

// Queued events survive a restart, so the restarted gateway receives the second charge.
tree.send('shop/payments/gateway', { type: 'charge' });
tree.send('shop/payments/gateway', { type: 'charge' });
await isOver;

for (const { id, incarnation } of tree.whichChildren('shop'))
  console.log(`${id} is in its incarnation ${incarnation}`);
await tree.stop();

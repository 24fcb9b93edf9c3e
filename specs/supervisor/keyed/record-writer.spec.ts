import { expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { RECORD_CHARS_MAX } from '../../../supervisor/durable/journal.ts';
import { shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

it('a context in parts that outgrows its record gets a warning and an error that name the limit', async () => {
  const append = assign({
    lines: ({ context, event }) => [...context.lines, 'x'.repeat(event.chars)],
  });
  const logic = createMachine({ context: { lines: [] }, on: { append: { actions: append } } });
  await using world = clusterWorld();
  const { tree, reports } = await world.start('a', () =>
    shopOf({ logic, child: { resume: { from: 'snapshot', parts: true } } }),
  );
  async function send(chars) {
    const sent = tree
      .sendDurably('shop/order/1', { type: 'append', chars }, { until: 'applied' })
      .catch((error) => error);
    await world.run(500);
    return sent;
  }

  await send(8_300_000);
  const warning = reports.find(({ cause }) => cause?.code === 'MESH_ERR_CLUSTER_RECORD_LARGE');
  expect.soft(warning.cause.hint).toContain(String(RECORD_CHARS_MAX));

  const { message, details } = await send(900_000);
  expect(details.reason).toBe('dead_letter');
  expect(message).toContain(String(RECORD_CHARS_MAX));
});

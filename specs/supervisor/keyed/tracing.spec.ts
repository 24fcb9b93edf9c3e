/** Traces with the real OpenTelemetry SDK. */
import { context, propagation, trace, SpanStatusCode } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import {
  InMemorySpanExporter,
  SimpleSpanProcessor,
  TracerProvider,
} from '@opentelemetry/sdk-trace';
import { execa } from 'execa';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { createMachine, fromPromise, sendTo, setup } from 'xstate';
import { startTree } from '../../../runtime/actors.ts';
import { journalInMemory, shopOf } from '../../support/keyed/shop.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { eventually } from '../../support/until.ts';

const exporter = new InMemorySpanExporter();
trace.setGlobalTracerProvider(
  new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
);
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
propagation.setGlobalPropagator(new W3CTraceContextPropagator());
const tracer = trace.getTracer('spec');
beforeEach(() => exporter.reset());
afterAll(() => [context, propagation, trace].forEach((api) => api.disable()));

const mark = (name) => tracer.startSpan(name).end();
const inSpan = (name, run) =>
  tracer.startActiveSpan(name, (span) => run().finally(() => span.end()));
const tell = (path, type) => sendTo(({ system }) => system.get(path), { type });

/** For each span with this name, the names from the root of its trace down to it. */
function chainsTo(name) {
  const spans = exporter.getFinishedSpans();
  const chainOf = (span) => {
    const parent = spans.find((one) => one.spanContext().spanId === span.parentSpanContext?.spanId);
    return parent ? [...chainOf(parent), span.name] : [span.name];
  };
  return spans
    .filter((span) => span.name === name)
    .map((span) => chainOf(span).join(' > '))
    .toSorted();
}

const order = setup({
  actors: { charge: fromPromise(async () => (await Promise.resolve(), mark('bank'))) },
}).createMachine({
  id: 'order',
  initial: 'open',
  states: {
    open: { on: { pay: 'charging' } },
    charging: { invoke: { id: 'charge', src: 'charge', onDone: 'paid' } },
    paid: { entry: tell('shop/order/all', 'book'), after: { 1: 'late' } },
    late: { entry: () => mark('reminder') },
  },
  on: { book: { actions: ({ event }) => mark(`booked ${Object.keys(event).join()}`) } },
});
const CHARGED = 'order pay > order xstate.done.actor.charge';

async function start(spec, options) {
  const tree = await startTree(spec, { tracing: true, logger() {}, ...options });
  return Object.assign(tree, { [Symbol.asyncDispose]: () => tree.stop() });
}

async function expectTraces() {
  await eventually(() =>
    expect(chainsTo('booked type')).toEqual(
      ['ann > ', 'bob > ', ''].map((root) => `${root}${CHARGED} > order book > booked type`),
    ),
  );
  expect(chainsTo('bank')).toEqual([
    'ann > order pay > bank',
    'bob > order pay > bank',
    'order pay > bank',
  ]);
  await eventually(() =>
    expect(chainsTo('reminder')).toEqual(
      Array(3).fill('order xstate.after.1.order.paid > reminder'),
    ),
  );
}

async function payWhileStopped(journal) {
  await using tree = await start(shopOf({ logic: order }), { journal });
  await tree.terminateChild('shop', 'order');
  await Promise.all([
    inSpan('ann', () => tree.sendDurably('shop/order/ann', { type: 'pay' }, { id: 'a\t"' })),
    inSpan('bob', async () => tree.send('shop/order/bob', { type: 'pay' })),
    tree.sendDurably('shop/order/cyd', { type: 'pay' }),
  ]);
}

it('a trace continues after a restart, through promises and messages but not timers', async () => {
  using journal = journalInMemory();
  await payWhileStopped(journal);
  await using _ = await start(shopOf({ logic: order }), { journal });
  await expectTraces();
});

it('a trace continues in another member of a PostgreSQL cluster', needs('postgres'), async () => {
  await using postgres = await startPostgres();
  await payWhileStopped(postgres.url);
  await using _ = await start(shopOf({ logic: order }), { journal: postgres.url });
  await expectTraces();
});

it('traced messages are delivered unchanged if tracing is off', async () => {
  using journal = journalInMemory();
  await payWhileStopped(journal);
  await using _ = await start(shopOf({ logic: order }), { journal, tracing: false });
  await eventually(() => expect(chainsTo('bank')).toEqual(['bank', 'bank', 'bank']));
});

it('a trace follows messages between keyed, durable and plain actors, and marks a crash', async () => {
  using journal = journalInMemory();
  const logicOf = (id, ...actions) => createMachine({ id, on: { go: { actions } } });
  const others = [
    { id: 'a', logic: logicOf('a', tell('shop/b', 'go')), resume: 'snapshot' },
    { id: 'c', logic: logicOf('c', () => mark('plain')) },
    {
      id: 'b',
      logic: logicOf('b', tell('shop/c', 'go'), tell('shop/order/1', 'crash')),
      resume: 'snapshot',
    },
  ];
  {
    await using tree = await start(shopOf({ others }), { journal });
    await tree.terminateChild('shop', 'b');
    await inSpan('bob', () => tree.sendDurably('shop/a', { type: 'go' }));
  }
  await using tree = await start(shopOf({ others }), { journal });
  await tree.restartChild('shop', 'b');
  await eventually(() =>
    expect(chainsTo('order crash')).toEqual(['bob > a go > b go > order crash']),
  );
  expect(chainsTo('plain')).toEqual(['bob > a go > b go > plain']);
  expect(exporter.getFinishedSpans().find(({ name }) => name === 'order crash')).toMatchObject({
    status: { code: SpanStatusCode.ERROR },
    attributes: { 'mesh.actor.path': 'shop/order/1' },
  });
  await inSpan('cyd', () =>
    tree.sendDurably('shop/order/1', { type: 'tell', to: 'shop/a', item: 1 }),
  );
  await eventually(() => expect(chainsTo('a add')).toEqual(['cyd > order tell > a add']));
});

it('a restored call stays in its trace, which shows its failed attempts', async () => {
  using journal = journalInMemory();
  const child = { calls: { charge: { backoff: { minMs: 3_600_000 } } } };
  {
    const charge = fromPromise(() => Promise.reject(new Error('busy')));
    const logic = order.provide({ actors: { charge } });
    await using tree = await start(shopOf({ logic, child }), { journal });
    await inSpan('ann', () => tree.sendDurably('shop/order/1', { type: 'pay' }));
    await eventually(async () =>
      expect((await tree.cluster.get('shop/order/1')).calls).toMatchObject([{ error: 'busy' }]),
    );
  }

  await using tree = await start(shopOf({ logic: order, child }), { journal });
  await tree.cluster.retry('shop/order/1');
  await eventually(() => expect(chainsTo('order book')).toHaveLength(1));
  expect(chainsTo('order book')).toEqual([`ann > ${CHARGED} > order book`]);
  for (const name of ['bank', 'charge mesh.attempt.failed'])
    expect(chainsTo(name)).toEqual([`ann > order pay > ${name}`]);
});

it('tracing is refused without the optional package', async () => {
  const program = `
    import { registerHooks } from 'node:module';
    registerHooks({ resolve: (name, from, next) => next(name.replace('@opentelemetry/', '@absent/'), from) });
    const { startTree } = await import('${new URL('../../../runtime/actors.ts', import.meta.url)}');
    await startTree({ id: 'a', type: 'supervisor' }, { tracing: true }).catch(({ code }) => console.log(code));`;
  const { stdout } = await execa(process.execPath, ['--input-type=module', '-e', program]);
  expect(stdout).toBe('MESH_ERR_SUPERVISOR_TRACING_MISSING');
});

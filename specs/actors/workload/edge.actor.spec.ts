import { describe, expect, it } from 'vitest';
import { createActor, waitFor } from 'xstate';
import { createEdgeLogic } from '../../../actors/workload/edge.actor.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import { edgeMachine } from '../../../machines/workload/edge.machine.ts';
import type { Endpoint, Plan } from '../../../machines/workload/plan.ts';
import { RoutingTable } from '../../../runtime/edge/routing-table.ts';
import { modelWalk } from '../../support/model/model-walk.suite.ts';
import { edgeModel } from '../../../runtime/built-in-machines/models/workload-models.ts';
import { until } from '../../support/until.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';
import { SLOT } from '../../../runtime/built-in-machines/models/workload-samples.ts';

const endpoint: Endpoint = {
  app: SLOT.app,
  url: 'http://127.0.0.1:9',
  node: SLOT.node,
  instance: 'hello-1',
  generation: 1,
};
const plan = { app: SLOT.app } as Plan;

modelWalk(edgeMachine, {
  models: [edgeModel],
  bind: (gates) => {
    let emitPlans: ((plans: readonly Plan[]) => void) | undefined;
    let emitEndpoints: ((endpoints: readonly Endpoint[]) => void) | undefined;
    let isFull = false;
    const fabric: Partial<Fabric> = {
      watchPlans: (listener) => {
        emitPlans = listener;
        listener([]);
        return () => undefined;
      },
      watchEndpoints: (listener) => {
        emitEndpoints = listener;
        listener([]);
        return () => undefined;
      },
    };
    return {
      reset: () => (isFull = false),
      logic: createEdgeLogic({
        fabric: fabric as Fabric,
        routes: {
          publish: () => {
            if (isFull) throw new Error('The table is full.');
          },
        },
        clock: new VirtualClock(),
        settingsOf: () => Promise.resolve(() => ({})),
        openListener: () => ({
          listen: () => gates.wait('openEdge'),
          // Without a deadline, as what a crashed incarnation has left is closed, it is at once.
          close: (deadlineMs) => (deadlineMs > 0 ? gates.wait('closeEdge') : Promise.resolve()),
        }),
      }),
      facts: {
        'routes.published': () => {
          emitEndpoints?.([endpoint]);
          emitPlans?.([plan]);
        },
        'routes.failed': () => {
          isFull = true;
          emitPlans?.([{ ...plan, generation: 2 }]);
        },
      },
    };
  },
  // Until it is told of plans it counts none; targets are counted in the turn before.
});

it.each([
  ['http', 1],
  ['HTTP', 0],
])(
  'the edge uses no gated instance while its manifest is unreadable: %s',
  async (scheme, targets) => {
    const routes = new RoutingTable();
    const watch = (value) => (listener) => (listener([value]), () => undefined);
    const logic = createEdgeLogic({
      fabric: {
        watchPlans: watch({ ...plan, digest: 'lost' }),
        watchEndpoints: watch({ ...endpoint, url: `${scheme}://127.0.0.1:9` }),
      },
      routes,
      clock: new VirtualClock(),
      settingsOf: () => Promise.reject(new Error('The package is lost.')),
      openListener: () => ({ listen: async () => ({ port: 1 }), close: async () => undefined }),
    });
    const actor = createActor(logic).start();
    await waitFor(actor, (snapshot) => snapshot.matches('listening'));
    actor.stop();
    expect(routes.routeOf(plan.app).targets).toHaveLength(targets);
  },
);

it('the edge loads its routes before it listens, as an inherited socket may have queued requests', async () => {
  const published = new Set<string>();
  const logic = createEdgeLogic({
    fabric: {
      watchPlans: (listener: (plans: readonly Plan[]) => void) => {
        listener([plan]);
        return () => undefined;
      },
      watchEndpoints: (listener: (endpoints: readonly Endpoint[]) => void) => {
        listener([endpoint]);
        return () => undefined;
      },
    } as Partial<Fabric> as Fabric,
    routes: { publish: (app, targets) => targets?.length === 1 && published.add(app) },
    clock: new VirtualClock(),
    settingsOf: () => Promise.resolve(() => ({})),
    openListener: () => ({
      listen: async () => ({ port: published.has(SLOT.app) ? 80 : 0 }),
      close: () => Promise.resolve(),
    }),
  });
  const edge = createActor(logic).start();
  const { context } = await waitFor(edge, (snapshot) => snapshot.matches('listening'));
  expect(context.port).toBe(80);
  edge.stop();
});

it('the edge queues requests only for apps that should be running', async () => {
  const waits = new Map<string, number | undefined>();
  const plans = [
    { app: 'starting', digest: 'd', intent: 'run', max: 1 },
    { app: 'stopped', intent: 'stop', max: 1 },
    { app: 'scaled', intent: 'run', max: 0 },
    { app: SLOT.app, intent: 'run', max: 1 },
  ] as Plan[];
  const watch =
    <State>(state: State) =>
    (listener: (state: State) => void) => {
      listener(state);
      return () => undefined;
    };
  const logic = createEdgeLogic({
    fabric: {
      watchPlans: watch<readonly Plan[]>(plans),
      watchEndpoints: watch<readonly Endpoint[]>([{ ...endpoint, url: 'tcp://127.0.0.1:9' }]),
    } as Partial<Fabric> as Fabric,
    routes: { publish: (app, _, settings) => waits.set(app, settings?.waitMs) },
    clock: new VirtualClock(),
    settingsOf: () => Promise.resolve(() => ({ waitMs: 7 })),
    openListener: () => ({ listen: async () => ({ port: 80 }), close: () => Promise.resolve() }),
  });
  const edge = createActor(logic).start();
  await until(() => waits.get('starting') === 7);
  expect([...waits.values()]).toEqual([7, 0, 0, 0]);
  edge.stop();
});

it('the edge keeps routing other apps if one app exceeds a limit of the routing table', async () => {
  const routes = new RoutingTable({ targetsMax: 1 });
  const endpoints = ['big', 'big', 'small'].map((app, at) => ({
    ...endpoint,
    app,
    instance: `${app}-${at}`,
  }));
  const warnings = [];
  const logic = createEdgeLogic({
    fabric: {
      watchPlans: (listener) => (listener([{ app: 'big' }, { app: 'small' }]), () => {}),
      watchEndpoints: (listener) => (listener(endpoints), () => {}),
    },
    routes,
    warn: (about, { code }) => warnings.push([about, code]),
    clock: new VirtualClock(),
    settingsOf: () => Promise.resolve(() => ({})),
    openListener: () => ({ listen: async () => ({ port: 80 }), close: () => Promise.resolve() }),
  });
  const edge = createActor(logic).start();
  await waitFor(edge, (snapshot) => snapshot.context.targets === 3);
  expect(routes.targetOf('small-2')).toMatchObject({ port: 9 });
  expect(warnings).toContainEqual(['routing big', 'MESH_ERR_EDGE_APPS_LIMIT']);
  edge.stop();
});

describe('a package that must come from another server', () => {
  function openEdge(listening) {
    const [clock, routes, reads, warnings, listened] = [
      new VirtualClock(),
      new RoutingTable(),
      [],
      [],
      [],
    ];
    const keepsPath = () => routes.routeOf('shop').settings.keepPath === true;
    let publishPlans;
    const deploy = (digest) => publishPlans([{ app: 'shop', digest }]);
    const logic = createEdgeLogic({
      fabric: {
        watchPlans: (listener) => ((publishPlans = listener), deploy('one'), () => {}),
        watchEndpoints: () => () => {},
      },
      routes,
      clock,
      warn: (_, error) => warnings.push(error),
      settingsOf: () => new Promise((resolve, reject) => void reads.push({ resolve, reject })),
      openListener: () => ({
        listen: async () => (listened.push(keepsPath()), await listening, { port: 80 }),
        close: async () => {},
      }),
    });
    const edge = createActor(logic, { clock }).start();
    return { edge, clock, reads, warnings, listened, keepsPath, deploy };
  }

  it('delays listening until its settings apply', async () => {
    const { clock, reads, listened } = openEdge();
    await clock.advance(4_999);
    reads[0].resolve(() => ({ keepPath: true }));
    await clock.advance(0);
    expect(listened).toEqual([true]);
  });

  it('delays the other apps by at most five seconds', async () => {
    const { clock, listened } = openEdge();
    await clock.advance(5_000);
    expect(listened).toEqual([false]);
  });

  it('leaves a busy server time to listen after that delay', async () => {
    const listening = Promise.withResolvers();
    const { edge, clock } = openEdge(listening.promise);
    edge.subscribe({ error: () => {} });
    await clock.advance(20_000);
    listening.resolve();
    await clock.advance(0);
    expect(edge.getSnapshot().value).toBe('listening');
  });

  it('opens no port if the edge is stopped meanwhile', async () => {
    const { edge, clock, listened } = openEdge();
    await clock.advance(1_000);
    edge.stop();
    await clock.advance(5_000);
    expect(listened).toEqual([]);
  });

  it('is retried with one warning, while the previous settings apply', async () => {
    const { clock, reads, warnings, keepsPath, deploy } = openEdge();
    await clock.advance(5_000);
    reads.at(-1).resolve(() => ({ keepPath: true }));
    await clock.advance(0);
    deploy('two');
    for (const error of ['first', 'second']) {
      reads.at(-1).reject(error);
      await clock.advance(10_000);
    }
    expect([keepsPath(), warnings]).toEqual([true, ['first']]);
    reads.at(-1).resolve(() => ({}));
    await clock.advance(0);
    expect([keepsPath(), clock.pending]).toEqual([false, 0]);
  });
});

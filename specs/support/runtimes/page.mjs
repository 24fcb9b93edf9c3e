// Runs in a browser. The spec calls each function and checks its result.
import { createBrowserInspector } from '@statelyai/inspect';
import * as actors from 'mycelium-actors';
import { fromTransition } from 'xstate';
import { counter } from './counter.mjs';

const { startTree, threadLogic } = actors;
const child = { id: 'a', logic: counter };
const start = (options, fields) => startTree({ id: 'top', children: [child], ...fields }, options);

const REFUSED = {
  journal: () => start({ journal: 'actors.sqlite' }),
  'journal for top/a': () => start({}, { children: [{ ...child, resume: 'snapshot' }] }),
  'inspector server': () => start({ inspect: true }),
  'worker thread': async () => threadLogic({ module: 'counter.mjs', export: 'counter' }),
  'keyed supervisor': () => start({}, { strategy: 'simple_one_for_one', keyed: {} }),
};

globalThis.checks = {
  exports: () => Object.keys(actors),
  refusal: (what) => REFUSED[what]().catch(({ code, message }) => ({ code, message })),

  async crashWithInspector() {
    const sent = [];
    const { inspect } = createBrowserInspector({ autoStart: false, send: (one) => sent.push(one) });
    const tree = await start({ inspect, logger: () => {}, stopOnSignals: true });
    for (const type of ['add', 'add', 'crash']) tree.send('top/a', { type });
    const { n } = await tree.ask('top/a', { type: 'add' });
    const saved = tree.actor('top/a').getPersistedSnapshot();
    await tree.stop();
    const next = await start({}, { children: [{ ...child, snapshot: saved }] });
    await new Promise(requestIdleCallback);
    return {
      n,
      restored: next.snapshotOf('top/a').context.n,
      actors: sent.filter(({ type, name }) => type === '@xstate.actor' && name === 'a').length,
      counts: sent.flatMap(({ type, event, snapshot }) =>
        type === '@xstate.snapshot' && event.type === 'add' ? snapshot.context.n : [],
      ),
    };
  },

  /** The timer fires only if the tree yields while an actor sends itself events without end. */
  async stopBusyActor() {
    const logic = fromTransition((n, event, { self }) => (self.send(event), n + 1), 0);
    const tree = await start({}, { children: [{ id: 'a', logic }] });
    tree.send('top/a', { type: 'again' });
    while (tree.snapshotOf('top/a').context < 5000) await new Promise((done) => setTimeout(done));
    await tree.stop();
    return (await tree.ended).type;
  },
};

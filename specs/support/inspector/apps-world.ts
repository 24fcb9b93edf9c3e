/** An inspector that listens for apps, with an open page. */
import { connectInspector } from '../../../runtime/library/live/client.ts';
import { freePort } from '../mesh/free-port.ts';
import { eventually } from '../until.ts';
import { inspectorWorld, viewer } from './inspector-world.ts';

export async function appsWorld({ origins, ...options } = {}, given?: number) {
  const port = given ?? (await freePort());
  const world = await inspectorWorld({ listen: { port, origins }, ...options });
  const session = await world.join();
  const page = await viewer(world.inspector.port, session);
  page.send({ type: 'resume', cursor: 0 });
  await page.first(({ type }) => type === 'all');

  const read = async (path: string) => (await world.get(path, session)).json();
  const below = (app: string) => (row) => row.path.split('/')[0] === app;
  const url = `ws://127.0.0.1:${port}`;
  return {
    port,
    url,
    page,
    connect: (name: string, more = {}) => connectInspector({ url, name, ...more }),
    rows: async (app: string) => (await read('/api/tree')).filter(below(app)),
    log: async (app = '') =>
      (await (await world.get('/api/log.jsonl', session)).text())
        .split('\n')
        .flatMap((line) => (line ? JSON.parse(line) : []))
        .filter(below(app)),
    machines: () => read('/api/machines'),
    /** Watches an actor, and returns the first details that pass the check. */
    details: async (path: string, check = (_details) => {}) => {
      page.send({ type: 'watch', path });
      let details;
      await eventually(() => {
        details = page.seen.findLast((message) => message.details?.path === path)?.details;
        if (details === undefined) throw new Error(`${path} has no details.`);
        check(details);
      });
      return details;
    },
    [Symbol.asyncDispose]: async () => {
      page[Symbol.dispose]();
      await world[Symbol.asyncDispose]();
    },
  };
}

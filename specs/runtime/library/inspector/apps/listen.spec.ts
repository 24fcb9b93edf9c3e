import { once } from 'node:events';
import { WebSocket } from 'ws';
import { beforeAll, describe, expect, it } from 'vitest';
import { appsWorld } from '../../../../support/inspector/apps-world.ts';
import { upgrade } from '../../../../support/inspector/inspector-world.ts';
import { eventually } from '../../../../support/until.ts';

const hello = { type: 'hello', name: 'house', allowSend: false };
const door = { type: 'start', path: 'door' };

async function app(url, ...frames) {
  const socket = new WebSocket(url);
  await once(socket, 'open');
  socket.send(JSON.stringify(frames));
  return socket;
}

describe('listenForApps', () => {
  let at;
  beforeAll(async () => {
    at = await appsWorld({ origins: ['https://shop.test/'] });
    return () => at[Symbol.asyncDispose]();
  });

  it('accepts programs, local pages and listed origins, and names what it refuses', async () => {
    const emulator = `10.0.2.2:${at.port}`;
    const answers = [
      [{}, 101],
      [{ origin: 'http://localhost:5173' }, 101],
      [{ origin: 'http://shop.localhost' }, 101],
      [{ origin: 'https://shop.test' }, 101],
      [{ host: emulator, origin: `http://${emulator}` }, 101],
      [{ origin: 'https://shop.test.example' }, 403],
      [{ origin: 'http://localhost.example' }, 403],
      [{ origin: 'null' }, 403],
      [{ host: 'rebound.example', origin: 'http://rebound.example' }, 403],
    ];
    for (const [headers, status] of answers)
      expect([headers, await upgrade(at.port, headers)]).toEqual([headers, status]);

    const problems = (await at.log()).map(({ text }) => text).join('\n');
    expect(problems).toContain('"https://shop.test.example"');
    expect(problems).toContain('host "rebound.example"');
  });

  it("keeps an app's actors apart from a tree of the same name, and ends them when it leaves", async () => {
    const socket = await app(at.url, hello, door);
    await at.details('house~2/door', ({ machine }) => expect(machine).toBeNull());
    await at.details('house/door', ({ active }) => expect(active).toEqual(['closed']));

    socket.close();
    await at.details('house~2/door', ({ ended }) => expect(ended?.status).toBe('disconnected'));
  });

  it.each([
    ['no greeting', [door]],
    ['an unknown frame', [hello, { type: 'other' }]],
    ['an unknown actor', [hello, { type: 'stop', path: 'door' }]],
    ['an orphan', [hello, { type: 'start', path: 'a/b' }]],
  ])('disconnects an app that sends %s, and goes on', async (_, frames) => {
    const before = (await at.log()).length;
    await once(await app(at.url, ...frames), 'close');
    await eventually(async () =>
      expect((await at.log()).at(before)?.text).toContain('another release of mycelium-actors'),
    );
    expect(await upgrade(at.port, {})).toBe(101);
  });

  it('refuses to start on a port that is taken', async () => {
    await expect(appsWorld({}, at.port)).rejects.toMatchObject({ code: 'MESH_ERR_INSPECT_PORT' });
  });
});

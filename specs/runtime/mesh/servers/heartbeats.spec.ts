import { expect, it } from 'vitest';
import { serverError } from '../../../../runtime/mesh/servers/errors.ts';
import { Heartbeats } from '../../../../runtime/mesh/servers/heartbeats.ts';
import { until } from '../../../support/until.ts';

it('Heartbeats tracks which peer last saw an unreachable server, and counts one that refuses it as up', async () => {
  const own = () => ({ hasMajority: true, freeBytes: 7, storeTrouble: null });
  const others = () => ['b', 'c', 'gone', 'refusing'];
  const b = new Heartbeats({ name: 'b', address: '', own, others, links: {} });
  const sizes = [];
  const json = async (server: string, path: string) => {
    if (server === 'refusing') throw serverError('MESH_ERR_MACHINE_REFUSED', 'Unknown caller.');
    if (server !== 'b') throw serverError('MESH_ERR_MACHINE_SILENT', 'No answer.');
    b.respond('c');
    sizes.push(path.length, JSON.stringify(b.respond('a')).length);
    return b.respond('a');
  };
  const a = new Heartbeats({
    name: 'a',
    address: '',
    own,
    others,
    links: { json, relayOf: () => undefined },
  });
  a.round();
  await until(() => a.isDown('gone') && a.wasSeenRecently('c'));
  a.close();
  // A link that loses only full packets must fail heartbeats too, in both directions.
  expect(sizes.map((size) => size > 1_500)).toEqual([true, true]);
  expect(others().map((name) => a.of(name))).toMatchObject([
    { heardBy: 'a', freeBytes: 7 },
    { heardBy: 'b', freeBytes: null },
    { heardBy: null, heardAt: null },
    { heardBy: 'a', freeBytes: null },
  ]);
});

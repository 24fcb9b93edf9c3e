import { readFileSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { expect, it } from 'vitest';
import { stateOf } from '../../../../runtime/gossip/groups/log.ts';
import { isAuthentic, secretId } from '../../../../runtime/gossip/groups/wire.ts';
import { openPeerStore } from '../../../../runtime/gossip/store/peer-store.sqlite.ts';
import { scratch } from '../../../support/scratch.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const ANN = '487071cd8b06601430d530458ddb89733625ea428a817a01134c10bdcf463a99';
const BOB = '86ba32ca827f978be22a72d37286b67ce9c24f97f9250820b9799c4bad523c7a';
const CY = 'f5485b72fcacfc66c00b4cc82ac5b9767050432dd54017366954f6f22c042aa8';

it('reads a group of 0.6.0, in which bob returned to a former key and cy was excluded', async () => {
  using folder = scratch();
  const options = { path: folder.file('peer.sqlite'), clock: new VirtualClock() };
  await (await openPeerStore(options)).close();
  const db = new DatabaseSync(options.path);
  for (const table of ['logs', 'updates', 'withheld']) db.exec(`DROP TABLE group_${table}`);
  db.exec(readFileSync(new URL('groups-0.6.0.sql', import.meta.url), 'utf8'));
  db.exec('DROP TABLE outdated_peers; DROP TABLE guests; PRAGMA user_version = 5');
  db.close();

  const store = await openPeerStore(options);
  const [log] = await store.groupLogs();
  await store.close();

  const { members, standingOf, key } = stateOf(log);
  expect(log).toMatchObject({ name: 'ops', status: 'joined' });
  expect(log.updates.filter((update) => !isAuthentic('mesh', 'ops', update))).toEqual([]);
  expect([[...members.keys()], standingOf(CY)]).toEqual([[ANN, BOB], 'excluded']);
  expect(key).toBe(secretId(log.secrets.at(-1)));
});

import { chownSync, existsSync, utimesSync } from 'node:fs';
import { expect, it } from 'vitest';
import {
  requestClient,
  serveRequests,
} from '../../../../../../runtime/library/storage/keyed/file-requests.ts';
import { needs } from '../../../../../support/needs.ts';
import { put, scratch } from '../../../../../support/scratch.ts';
import { until } from '../../../../../support/until.ts';

const REQUEST = { id: '0'.repeat(36), method: 'delete', args: ['ignored'] };

it.each([
  ['is a minute old', REQUEST, 60],
  ['has an invalid ID', { ...REQUEST, id: `${REQUEST.id}.x` }, 0],
  ['names a method that is not for operators', { ...REQUEST, method: 'logicOf' }, 0],
])("the journal's process discards a request file that %s", async (_, request, ageSeconds) => {
  using dir = scratch();
  put(dir.path, { journal: '', 'journal-request': JSON.stringify(request) });
  const written = Date.now() / 1_000 - ageSeconds;
  utimesSync(dir.file('journal-request'), written, written);
  const calls = [];
  const call = (path) => void calls.push(path);
  const stop = serveRequests(dir.file('journal'), { delete: call, logicOf: call }, call);
  await until(() => !existsSync(dir.file('journal-request')));
  await requestClient(dir.file('journal')).delete('answered').finally(stop);
  expect(calls).toEqual(['answered']);
});

it("the journal's process ignores another user's request file", needs('root'), async () => {
  using dir = scratch();
  put(dir.path, { own: '', 'foreign-request': JSON.stringify(REQUEST) });
  chownSync(dir.file('foreign-request'), 1234, 1234);
  const calls = [];
  const call = (path) => void calls.push(path);
  using stack = new DisposableStack();
  for (const name of ['foreign', 'own'])
    stack.defer(serveRequests(dir.file(name), { delete: call }, call));
  await requestClient(dir.file('own')).delete('answered');
  expect(calls).toEqual(['answered']);
});

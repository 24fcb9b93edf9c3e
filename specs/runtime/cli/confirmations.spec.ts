/** @module-tag slow */
import { expect, it } from 'vitest';
import { serveControl } from '../../../runtime/mesh/control/server.ts';
import { createFakeMesh } from '../../support/control/fake-mesh.ts';
import { mesh } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';

const ID = expect.stringMatching(/^[0-9a-f]{64}\n$/);

it.each([
  ['rm hello', 'hello\n', 'hello'],
  ['msg post hi', ID, 'message'],
  ['group create ops', expect.stringMatching(/^ops: [^\n]*\n$/), 'ops'],
  ['machine graph rollout -o chart.mmd', 'chart.mmd\n', 'chart.mmd'],
])('`mesh %s` confirms on stderr and keeps stdout for its result', async (line, stdout, value) => {
  using dir = scratch();
  const server = await serveControl(createFakeMesh(), { home: dir.file('served') });
  const home = line.startsWith('rm') ? 'served' : 'empty';
  const run = await mesh([...line.split(' '), '--home', home], { cwd: dir.path }).finally(() =>
    server.close(),
  );
  const sentence = new RegExp(`^[A-Z]\\w+ .*${RegExp.escape(value)}.*\\.\\n$`);
  expect(run).toEqual({ exitCode: 0, stdout, stderr: expect.stringMatching(sentence) });
});

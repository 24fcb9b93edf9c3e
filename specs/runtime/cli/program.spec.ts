import { once } from 'node:events';
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:net';
import { expect, it } from 'vitest';
import { cliError } from '../../../runtime/cli/errors.ts';
import { withBetterHint } from '../../../runtime/cli/program.ts';
import { controlError } from '../../../runtime/system/socket/errors.ts';
import { scratch } from '../../support/scratch.ts';

const USAGE = 'Usage: mesh run <app> <source>.';

it('withBetterHint suggests --home if a mesh is running in another state directory', async () => {
  using folder = scratch();
  const home = folder.file('elsewhere');
  mkdirSync(home);
  const server = createServer().listen(`${home}/mesh.sock`);
  await once(server, 'listening');

  // A link to itself stands for another user's directory, because even root cannot inspect it.
  const foreign = folder.file('foreign');
  mkdirSync(foreign);
  await using other = createServer().listen(`${foreign}/mesh.sock`);
  await once(other, 'listening');
  rmSync(foreign, { recursive: true });
  symlinkSync(foreign, foreign);

  const error = controlError('MESH_ERR_CONTROL_UNREACHABLE', 'No mesh answers.');
  expect(withBetterHint(error, USAGE)).toMatchObject({
    code: error.code,
    message: error.message,
    hint: expect.stringContaining('--home /'),
  });
  server.close();
});

it('withBetterHint adds the usage line unless the error has its own hint', () => {
  const plain = cliError('MESH_ERR_CLI_USAGE', 'Wrong.');
  expect(withBetterHint(plain, USAGE)).toMatchObject({ message: 'Wrong.', hint: USAGE });
  const known = cliError('MESH_ERR_CLI_USAGE', 'Wrong.', { hint: 'Do this.' });
  expect(withBetterHint(known, USAGE)).toBe(known);
});

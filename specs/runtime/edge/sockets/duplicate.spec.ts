import { execa } from 'execa';
import { expect, it } from 'vitest';

const MODULE = new URL('../../../../runtime/edge/sockets/duplicate.ts', import.meta.url);

// The first call in a process connects the pipe that all calls use, so this needs a new process.
const PROGRAM = `
import { once } from 'node:events';
import { createServer } from 'node:net';
import { duplicateOf } from '${MODULE}';

const [first, ...later] = [1, 2, 3].map(() => createServer().listen(0, '127.0.0.1'));
await once(later[1], 'listening');
await new Promise(setImmediate);
duplicateOf(first);
await new Promise(setImmediate);
first.close();

const address = {};
(await later.map(duplicateOf)[0]).getsockname(address);
console.log(JSON.stringify([address, later[0].address()]));
process.exit();
`;

it('duplicates the right socket after a server closed during the first call', async () => {
  const { stdout } = await execa(process.execPath, ['--input-type=module', '--eval', PROGRAM]);
  const [duplicate, original] = JSON.parse(stdout);
  expect(duplicate).toEqual(original);
});

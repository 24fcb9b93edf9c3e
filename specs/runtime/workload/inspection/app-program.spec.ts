import { expect, it } from 'vitest';
import { findServerProgram } from '../../../../runtime/workload/inspection/app-program.ts';

const find = (command, PATH, confinement?) =>
  findServerProgram({ command, cwd: '/srv/app', env: { PATH }, confinement }, null)?.file;

it("finds a program in the server's own directories without a worker thread", () => {
  expect([find('sh', '/bin'), find('/bin/sh', undefined)]).toEqual(['/bin/sh', '/bin/sh']);
});

it.each([
  ['a directory of the app on PATH', 'sh', '/bin:/srv/app/bin'],
  ['a relative directory on PATH', 'sh', '/bin:.'],
  ['an empty entry on PATH', 'sh', '/bin:'],
  ['a PATH that leaves an allowed directory', 'sh', '/bin:/bin/../srv/app'],
  ['a very long PATH', 'sh', `${'/bin:'.repeat(10_000)}/bin`],
  ['a command of the app', './serve', '/bin'],
  ['a command that leaves an allowed directory', '/bin/../srv/app/serve', '/bin'],
  ['a user without a sandbox', 'sh', '/bin', { user: 1, readable: [] }],
])('leaves %s to a worker thread', (_, command, path, confinement?) => {
  expect(find(command, path, confinement)).toBeUndefined();
});

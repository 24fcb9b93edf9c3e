import { expect, it } from 'vitest';
import { loopbackOptions } from '../../../../../runtime/workload/start/loopback.ts';

it.each([
  ['rackup', true],
  ['bin/rackup config.ru', true],
  ['rackup-check', false],
  ['my-rackup', false],
  ['rails server', true],
  ['rails secret', false],
])('loopbackOptions adds an address to `%s`: %s', (command, isServer) => {
  expect(loopbackOptions('.', command) !== undefined).toBe(isServer);
});

import { describe, expect, it } from 'vitest';
import { meshArgumentsOf, serviceUnit } from '../../../../runtime/cli/service/units.ts';

const given = (command: string, environment = {}) =>
  meshArgumentsOf(
    serviceUnit({
      command: command.split(' '),
      reload: [],
      folder: '/',
      environment,
      listen: [],
      isSystem: true,
    }),
  );

describe('meshArgumentsOf', () => {
  const before = given('/old/node /old/main.js up --home /h', { PATH: '/bin' });

  it('is the same for another release, which takes over without a restart', () => {
    expect(given('/new/node /new/main.js up --home /h', { PATH: '/usr/bin' })).toBe(before);
  });

  it('changes if an option or a MESH_ variable changes', () => {
    expect(given('/old/node /old/main.js up --home /h --admin-port 9000')).not.toBe(before);
    expect(given('/old/node /old/main.js up --home /h', { MESH_LOG: 'debug' })).not.toBe(before);
  });
});

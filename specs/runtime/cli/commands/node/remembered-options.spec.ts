import { mkdirSync } from 'node:fs';
import { resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import {
  remember,
  withRemembered,
} from '../../../../../runtime/cli/commands/node/remembered-options.ts';
import { scratchPerSpec } from '../../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const typed = (options: object) => ({ home: folder.path, options, out: { note: () => undefined } });
const FIRST = { listen: ':80', port: '9000', certificate: 'a.crt:a.key', join: 'mesh1.secret' };

describe('options of `mesh up`', () => {
  it('are remembered in a multi-server mesh until they are overridden or forgotten', async () => {
    mkdirSync(folder.file('machine'));
    await remember(typed(FIRST));
    const next = withRemembered(typed({ port: '9001' }));
    const certificate = `${resolve('a.crt')}:${resolve('a.key')}`;
    expect(next.options).toEqual({ listen: ':80', port: '9001', certificate });
    expect(await next.settings()).toMatchObject({ port: 9001, edge: { listen: [{ port: 80 }] } });
    await remember(withRemembered(typed({ forgetOptions: true })));
    expect(withRemembered(typed({})).options).toEqual({});
  });

  it.each([{ address: '10.0.0.1' }, { join: '-' }])(
    'are preserved when a single server becomes a multi-server mesh with %j',
    async (grow) => {
      await remember(typed({ listen: ':80' }));
      const grown = withRemembered(typed(grow));
      expect(grown.options).toEqual({ ...grow, listen: ':80' });
      mkdirSync(folder.file('machine'));
      expect(withRemembered(typed({})).options).toEqual({ listen: ':80' });
      await remember(typed({}), true);
      expect(withRemembered(typed({})).options).toEqual({});
    },
  );

  it('are not remembered by a single-server mesh', async () => {
    await remember(typed(FIRST));
    expect(withRemembered(typed({})).options).toEqual({});
  });
});

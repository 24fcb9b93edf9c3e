/** What `mesh access link` and `mesh access logout` ask for and print, as processes of their own. @module-tag slow */
import { userInfo } from 'node:os';
import { describe, expect, it } from 'vitest';
import { asUser } from '../../../runtime/mesh/access/current-user.ts';
import { serveControl } from '../../../runtime/mesh/control/server.ts';
import { createFakeMesh } from '../../support/control/fake-mesh.ts';
import { mesh } from '../../support/mesh/command.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();

const URL = 'https://mesh.example.com/#login=secret';
const ALICE = asUser({ name: 'alice', apps: ['shop'], may: 'look' });
const operator = userInfo().username;

async function world(problem = null) {
  const requests = [];
  const validUntil = new Date(Date.now() + 15 * 60_000).toISOString();
  const control = {
    ...createFakeMesh(),
    pageLink: async (request) => {
      requests.push(request);
      return { url: URL, validUntil, problem };
    },
    pageLogOut: async (request) => {
      requests.push(request);
      return { ended: 2 };
    },
  };
  const server = await serveControl(control, { home: folder.file('.mesh') });
  return {
    asked: requests,
    run: (args, env = {}) => mesh(['access', ...args], { cwd: folder.path, env }),
    [Symbol.asyncDispose]: () => server.close(),
  };
}

describe('mesh access link', () => {
  it.each([
    [
      ['link'],
      {},
      { operator },
      'This link logs you in once, within 15 minutes, with full access.',
    ],
    [['link', 'bob'], {}, { person: 'bob' }, 'This link logs bob in once, within 15 minutes.'],
    [['link'], ALICE, { person: 'alice' }, 'This link logs alice in once, within 15 minutes.'],
  ])('%j prints only the link on stdout', async (args, env, request, note) => {
    await using at = await world();
    const { exitCode, stdout, stderr } = await at.run(args, env);
    expect([exitCode, stdout, stderr]).toEqual([0, `${URL}\n`, `${note}\n`]);
    expect(at.asked).toEqual([request]);
  });

  it('refuses a limited user a link for another user', async () => {
    await using at = await world();
    const { exitCode, stderr } = await at.run(['link', 'bob'], ALICE);
    expect(exitCode).toBe(2);
    expect(stderr).toMatch(/alice[^]*MESH_ERR_CLI_USAGE/);
    expect(at.asked).toEqual([]);
  });

  it('explains why the dashboard cannot be opened yet', async () => {
    await using at = await world('Its certificate is being ordered.');
    const { stderr } = await at.run(['link']);
    expect(stderr).toContain('Its certificate is being ordered.');
  });
});

describe('mesh access logout', () => {
  it('prints how many logins and passkeys were revoked', async () => {
    await using at = await world();
    expect((await at.run(['logout', 'bob'])).stdout).toBe(
      'Revoked 2 logins and passkeys of bob.\n',
    );
    expect(at.asked).toEqual([{ person: 'bob' }]);
  });
});

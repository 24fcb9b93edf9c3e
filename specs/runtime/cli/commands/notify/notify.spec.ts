/** What `mesh notify` reads and prints, as a process of its own. @module-tag slow */
import { writeFileSync } from 'node:fs';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { serveControl } from '../../../../../runtime/mesh/control/server.ts';
import type {
  NoticesView,
  ReceiverView,
} from '../../../../../runtime/mesh/alerts/alert-control.ts';
import type { AddReceiverRequest } from '../../../../../runtime/mesh/alerts/channels.ts';
import { createFakeMesh } from '../../../../support/control/fake-mesh.ts';
import { startMeshCommand } from '../../../../support/mesh/command.ts';
import { scratchPerSpec } from '../../../../support/scratch-per-spec.ts';

const dir = scratchPerSpec();

const HOOK = 'https://hooks.slack.com/services/T0/B0/secret-token';
const channel: ReceiverView = {
  name: 'slack',
  kind: 'slack',
  address: 'hooks.slack.com/…oken',
  apps: null,
  only: ['disk'],
  problem: 'hooks.slack.com answered with status 404 (no_service)',
  failingSince: '2026-01-01T00:00:00.000Z',
  nextTryAt: '2026-01-01T00:15:00.000Z',
  lastSentAt: null,
  waiting: 1,
};
const view: NoticesView = {
  receivers: [channel],
  troubles: [
    {
      kind: 'crash',
      app: 'shop',
      machine: null,
      text: 'shop fails: its process exited with code 1',
      command: 'mesh logs shop',
      since: '2026-01-01T00:00:00.000Z',
    },
  ],
};

/** A served mesh whose notices are these; it notes who is to be added. */
async function world() {
  const added: AddReceiverRequest[] = [];
  const control = {
    ...createFakeMesh(),
    notices: async () => view,
    addReceiver: async (request: AddReceiverRequest) => {
      added.push(request);
      return channel;
    },
  };
  const server = await serveControl(control, { home: dir.file('.mesh') });
  return {
    dir,
    added,
    /** Runs it with that on stdin. */
    async notify(args: readonly string[], stdin = '') {
      const child = startMeshCommand(['notify', ...args], { cwd: dir.path, stdin: 'pipe' });
      child.stdin?.on('error', () => {}).end(stdin);
      const streams = [child.stdout, child.stderr] as NodeJS.ReadableStream[];
      const [[stdout = '', stderr = '']] = await Promise.all([
        Promise.all(streams.map((stream) => text(stream))),
        once(child, 'exit'),
      ]);
      return { exitCode: child.exitCode, stdout, stderr };
    },
    [Symbol.asyncDispose]: () => server.close(),
  };
}

describe('mesh notify add', () => {
  it('reads the address from the argument or stdin, and never prints it', async () => {
    await using at = await world();
    const runs = [
      await at.notify(['add', HOOK, '--only', 'disk', '--app', 'shop,blog']),
      await at.notify(['add'], `${HOOK}\n`),
      await at.notify(['add', '-', '--untested'], HOOK),
    ];
    expect(at.added).toEqual([
      { address: HOOK, only: ['disk'], apps: ['shop', 'blog'] },
      { address: HOOK },
      { address: HOOK, isUntested: true },
    ]);
    for (const { exitCode, stdout, stderr } of runs) {
      expect([exitCode, stdout]).toEqual([0, 'slack\n']);
      expect(stderr).not.toContain('secret-token');
    }
  });

  it('reads the SMTP password from stdin or a file', async () => {
    await using at = await world();
    writeFileSync(at.dir.file('password'), 'from a file\n');
    const mail = ['add', 'me@example.com', '--smtp', 'mail.example.com', '--smtp-user', 'me'];
    await at.notify(mail, 'typed\n');
    await at.notify([...mail, '--password-file', 'password']);
    const smtp = { server: 'mail.example.com', user: 'me' };
    expect(at.added).toEqual([
      { address: 'me@example.com', smtp: { ...smtp, password: 'typed' } },
      { address: 'me@example.com', smtp: { ...smtp, password: 'from a file' } },
    ]);
  });

  it('lists the valid alert kinds if --only has an unknown kind', async () => {
    await using at = await world();
    const { exitCode, stderr } = await at.notify(['add', HOOK, '--only', 'crashes']);
    expect([exitCode, at.added]).toEqual([2, []]);
    expect(stderr).toMatch(/--only.*crash, deployment, job[^]*MESH_ERR_CLI_USAGE/);
  });
});

describe('mesh notify ls', () => {
  it('shows failing channels with the reason, and the open incidents', async () => {
    await using at = await world();
    const { stdout } = await at.notify(['ls']);
    expect(stdout).toMatch(
      /^slack +hooks\.slack\.com\/…oken +disk +not delivered: .* \(no_service\)$/m,
    );
    expect(stdout).toMatch(/ +shop fails: its process exited with code 1 +mesh logs shop$/m);
    const { stdout: json } = await at.notify(['ls', '--json']);
    expect(JSON.parse(json)).toEqual(view);
  });
});

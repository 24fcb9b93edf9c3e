/** @module-tag slow */
import { writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { EXIT } from '../../../../runtime/cli/exit-code.ts';
import { mesh, type MeshRun } from '../../../support/mesh/command.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

/** As sshd(8): a shell runs the words that follow the host, joined by spaces. */
const SSH = `#!/bin/sh
while [ $# -gt 0 ] && [ "$1" != -- ]; do shift; done
[ "$1 $2" = "-- root@alpha" ] || { echo "ssh: connect to host $2: refused" >&2; exit 255; }
shift 2
exec /bin/sh -c "$*"
`;
const REMOTE_MESH = `#!/bin/sh
printf '<%s>' "$@"
exit 6
`;

describe('mesh --host', () => {
  const folder = scratchPerSpec();

  const put = (name: string, text: string): void =>
    writeFileSync(folder.file(name), text, { mode: 0o755 });
  const run = (...args: string[]): Promise<MeshRun> =>
    mesh(['--host', ...args], { cwd: folder.path, env: { PATH: `${folder.path}:/nowhere` } });

  it('forwards arguments, output and the exit code unchanged', async () => {
    put('ssh', SSH);
    put('mesh', REMOTE_MESH);
    const args = ['env', 'set', 'shop', "A=it's $HOME; `id`", '', '--json', 'a\nb', '*'];
    expect(await run('root@alpha', ...args)).toEqual({
      exitCode: EXIT.conflict,
      stdout: args.map((text) => `<${text}>`).join(''),
      stderr: '',
    });
  });

  it('reports a missing `ssh`, a failed connection and a missing remote `mesh`', async () => {
    const missing = async (...args: string[]) => {
      const { exitCode, stderr } = await run(...args);
      expect([exitCode, stderr]).toEqual([
        EXIT.unreachable,
        expect.stringContaining('MESH_ERR_CLI_HOST'),
      ]);
      return stderr;
    };
    expect(await missing('root@alpha', 'ps')).toContain('`ssh`');
    put('ssh', SSH);
    expect(await missing('root@beta', 'ps')).toMatch(/connect.*root@beta/);
    expect(await missing('root@alpha', 'ps')).toMatch(/`mesh`.*not found on root@alpha/);
  });

  it('refuses a missing host or command, and an ssh option in place of the host', async () => {
    put('ssh', SSH);
    for (const args of [[], ['root@alpha'], ['-oProxyCommand=id', 'ps']])
      expect(await run(...args)).toMatchObject({ exitCode: EXIT.usage, stdout: '' });
  });
});

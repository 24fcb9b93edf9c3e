/** What a command prints as the next step is typed, and works. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { CoordinatorProcess } from '../../support/coordinator/coordinator-process.ts';
import { mesh } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';

describe('the next step that mesh coordinator suggests', () => {
  it('works after two allows, with an outdated file, and for a lost seed share key', async () => {
    using folder = scratch();
    const at = join(folder.path, 'own');
    const server = new CoordinatorProcess('c', at, '', folder.path);
    await using _ = { [Symbol.asyncDispose]: () => server.end('SIGKILL') };
    const call = async (...args: string[]) => {
      const done = await mesh(args, { cwd: folder.path });
      expect(done, done.stderr).toMatchObject({ exitCode: 0 });
      return done;
    };
    const own = (...args: string[]) => call('coordinator', ...args, '--folder', at);
    const follow = ({ stderr }: { stderr: string }) =>
      call(...(/: mesh (coordinator .*)$/m.exec(stderr)?.[1].split(' ') ?? ['nothing']));
    await call('keygen', 'me');
    await call('trust', 'add', 'me.pub');
    for (const app of ['a', 'b', 'c']) {
      mkdirSync(join(folder.path, app));
      writeFileSync(join(folder.path, app, 'server.js'), '0;\n');
      await call('build', app, '--key', 'me.key', '-o', `${app}.spore`);
    }
    await own('init', '--listen', '127.0.0.1:0');
    await server.start();
    const file = join(at, 'manifest.json');
    const first = readFileSync(file, 'utf8');
    for (const output of [await own('allow', 'a.spore'), await own('allow', 'b.spore')])
      await follow(output);

    // The file has lost a and b, and was saved with a byte order mark.
    writeFileSync(file, `\uFEFF${first}`);
    await follow(await own('allow', 'c.spore'));
    const { policies } = JSON.parse((await own('manifest')).stdout);
    expect(Object.values(policies).map(({ name }) => name)).toEqual([
      'coordinator',
      'edge',
      'a',
      'b',
      'c',
    ]);

    rmSync(join(at, 'keys', 'seed-share-owner.key'));
    const lost = await mesh(['coordinator', 'recover', '--folder', at], { cwd: folder.path });
    expect(lost.stderr).toContain('`mesh coordinator add-owner seed-share --set`');
    await own('add-owner', 'seed-share', '--set');
    await server.end('SIGKILL');
    await server.start();
    await server.says('recovering');
    expect((await own('recover')).stderr).toContain('Recovered generation 3');
  });
});

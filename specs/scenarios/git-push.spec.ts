/** `git push` to a repository of a mesh, over a real sshd. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { serveControl } from '../../runtime/mesh/control/server.ts';
import { mesh, watchStderr } from '../support/mesh/command.ts';
import { meshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { put } from '../support/scratch.ts';
import { startSshd } from '../support/ssh/server.ts';

interface Output {
  readonly exitCode: number;
  readonly text: string;
}

const run = (file: string, args: readonly string[], options: object): Promise<Output> =>
  new Promise((resolve) => {
    execFile(file, args, options, (error, stdout, stderr) =>
      resolve({ exitCode: error === null ? 0 : Number(error.code), text: stdout + stderr }),
    );
  });

/** sshd lets root in by keys with a command alone; this one is what a shell does. */
const AS_SHELL = `command="eval \\"$SSH_ORIGINAL_COMMAND\\"" `;

/** A clone with an app that says `text`, and a repository on a mesh to push it to. */
async function pushWorld() {
  const stack = new AsyncDisposableStack();
  const world = stack.use(await meshWorld());
  const control = await world.start({ nodes: 1 });
  const server = await serveControl(control, { home: world.home });
  stack.defer(() => server.close());
  mkdirSync(world.file('ssh'));
  const sshd = stack.use(await startSshd(world.file('ssh')));
  writeFileSync(sshd.authorizedKeys, AS_SHELL + readFileSync(sshd.keyOf('root'), 'utf8'));
  const hostName = 'mesh.example';
  const clone = world.file('clone');
  mkdirSync(clone);
  const env = {
    PATH: process.env['PATH'],
    GIT_SSH_COMMAND: `ssh -F ${sshd.configOf('root')}`,
    GIT_CONFIG_GLOBAL: '/dev/null',
    ...Object.fromEntries(
      ['AUTHOR', 'COMMITTER'].flatMap((who) => [
        [`GIT_${who}_NAME`, 'alice'],
        [`GIT_${who}_EMAIL`, 'alice@example.com'],
      ]),
    ),
  };
  const git = (...args: readonly string[]): Promise<Output> =>
    run('git', args, { cwd: clone, env });
  const settings = { MESH_HOME: world.home, MESH_AUTHORIZED_KEYS: sshd.authorizedKeys };
  const here = (...args: readonly string[]) => mesh(args, { cwd: clone, env: settings });
  const create = async (...options: readonly string[]): Promise<{ readonly url: string }> => {
    const args = ['git', 'create', 'shop', '--machine', hostName, '--json', ...options];
    const { stdout, stderr } = await here(...args);
    expect(stderr).toContain('each push');
    return JSON.parse(stdout);
  };
  await git('init', '-q', '-b', 'main');
  const { url } = await create();
  await git('remote', 'add', 'mesh', url);
  const write = (name: string, text: string): void => writeFileSync(join(clone, name), text);
  return {
    control,
    sshd,
    clone,
    env,
    git,
    mesh: here,
    create,
    write,
    commit: async (subject: string, text?: string) => {
      if (text !== undefined)
        write(
          'server.js',
          `const { existsSync, readFileSync } = require('node:fs');
           const built = existsSync('built') ? readFileSync('built', 'utf8') : '';
           require('node:http').createServer((_, response) => response.end('${text}' + built))
             .listen(process.env.PORT, '127.0.0.1');`,
        );
      await git('add', '.');
      await git('commit', '-q', '--allow-empty', '-m', subject);
      return (await git('rev-parse', 'HEAD')).text.trim();
    },
    get: async () => (await fetch(`${control.edgeUrl}/shop/`)).text(),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

describe('git push', needs('git', 'sshd'), () => {
  it("deploys the files of the commit, whatever the server's Git settings", async () => {
    await using at = await pushWorld();
    const home = join(at.clone, '../server');
    put(home, {
      '.gitconfig': `[core]\nhooksPath = /dev/null\nautocrlf = true\n[safe]\nbareRepository = explicit
[filter "upper"]\nsmudge = tr a-z A-Z`,
      '.config/git/attributes': '* filter=upper',
    });
    const server = { PATH: at.env.PATH, HOME: home, GIT_DEFAULT_HASH: 'sha256' };
    const { stdout } = await mesh(['git', 'create', 'other', '--json'], {
      env: { ...server, MESH_HOME: at.control.home },
    });
    at.write('built', ' and\ntwo');
    await at.commit('Add a file', 'one');
    at.write('.gitignore', 'built');
    await at.commit('Ignore it');
    const pushed = await run(
      'git',
      ['-C', at.clone, 'push', JSON.parse(stdout).repository, 'main'],
      {
        env: { ...server, GIT_DEFAULT_HASH: 'sha1' },
      },
    );
    expect(pushed.exitCode, pushed.text).toBe(0);
    expect(await (await fetch(`${at.control.edgeUrl}/other/`)).text()).toBe('one and\ntwo');
  });

  it('deploys the main branch, and refuses a version that does not start', async () => {
    await using at = await pushWorld();
    const first = await at.commit('Open the "shop" 💥', 'one');
    const pushed = await at.git('push', 'mesh', 'main');
    expect(pushed.text).toContain('remote: shop generation 1 succeeded');
    expect(pushed.exitCode).toBe(0);
    expect(await at.get()).toBe('one');
    expect((await at.control.history('shop'))[0]).toMatchObject({
      origin: { commit: first, subject: 'Open the "shop" 💥', isChanged: false },
      changes: [{ kind: 'version', from: null }],
    });

    at.write('server.js', 'throw new Error("no database");');
    await at.commit('Break it');
    // Git took nothing, so the same commit is deployed again.
    for (let time = 0; time < 2; time++) {
      const refused = await at.git('push', 'mesh', 'main');
      expect(refused.exitCode).toBe(1);
      expect(refused.text).toContain('no database');
      expect(refused.text).toContain('[remote rejected] main -> main');
      expect(await at.get()).toBe('one');
    }

    await at.git('tag', 'v1');
    await at.git('branch', 'next', first);
    const kept = await at.git('push', 'mesh', 'next', 'v1');
    expect(kept.exitCode).toBe(0);
    expect(kept.text).toContain('next was stored but not deployed: only main is deployed.');
    const before = await at.control.history('shop');

    await at.git('reset', '-q', '--hard', first);
    await at.commit('Say another thing', 'two');
    expect((await at.git('push', '--force', 'mesh', 'main')).exitCode).toBe(0);
    expect(await at.get()).toBe('two');
    expect(await at.control.history('shop')).toHaveLength(before.length + 1);
  });

  it('builds what was pushed, never as root', async () => {
    await using at = await pushWorld();
    await at.create('--build', 'id -u > built && echo done');
    await at.commit('Build it', 'by ');
    const { text } = await at.git('push', 'mesh', 'main');
    expect(text).toContain('remote:   done');
    const user = (await at.get()).replace('by ', '').trim();
    expect(user).toMatch(/^[1-9]\d*$/);

    await at.create('--build', 'echo it is Monday; exit 3');
    await at.commit('Build it again');
    const failed = await at.git('push', 'mesh', 'main');
    expect(failed.exitCode).toBe(1);
    expect(failed.text).toContain('it is Monday');
    expect(failed.text).toContain('exited with code 3');
  });

  it('lists the files that a push does not include', async () => {
    await using at = await pushWorld();
    const pointer = 'version https://git-lfs.github.com/spec/v1\noid sha256:0\nsize 1\n';
    at.write('logo.psd', pointer.padEnd(120, '\n'));
    const commit = await at.commit('Add the logo', 'one');
    expect((await at.git('push', 'mesh', 'main')).text).toContain('stored in Git LFS: logo.psd');

    rmSync(join(at.clone, 'logo.psd'));
    await at.git('update-index', '--add', '--cacheinfo', `160000,${commit},lib`);
    mkdirSync(join(at.clone, 'lib'));
    await at.git('commit', '-q', '-m', 'Use a library');
    expect((await at.git('push', 'mesh', 'main')).text).toContain('files of submodules: lib');

    await at.git('rm', '-rqf', '--cached', '.');
    await at.git('commit', '-q', '-m', 'Remove everything');
    const { text } = await at.git('push', 'mesh', 'main');
    expect(text).toContain('Cannot start the pushed code');
  });

  it('queues one of two concurrent pushes, and refuses it if the branch has moved', async () => {
    await using at = await pushWorld();
    await at.commit('First', 'first');
    await at.git('push', 'mesh', 'main');
    await at.git('branch', 'other');
    await at.commit('One', 'one');
    await at.git('checkout', '-q', 'other');
    await at.commit('Two', 'two');
    const both = await Promise.all([
      at.git('push', 'mesh', 'main'),
      at.git('push', 'mesh', 'other:main'),
    ]);
    const [won, lost] = both.toSorted((a, b) => a.exitCode - b.exitCode);
    expect([won?.exitCode, lost?.exitCode]).toEqual([0, 1]);
    expect(lost?.text).toMatch(/Someone else pushed|\(fetch first\)|non-fast-forward/);
    expect(await at.get()).toBe(both[0] === won ? 'one' : 'two');
    expect(await at.control.history('shop')).toHaveLength(2);
  });

  it('aborts the push and the build of a user who is removed', async () => {
    await using at = await pushWorld();
    await at.create('--build', 'echo building; while :; do sleep 1; done');
    await at.mesh('access', 'add', at.sshd.keyOf('alice'), '--name', 'alice', '--app', 'shop');
    await at.commit('Open the shop', 'hers');
    const env = { ...at.env, GIT_SSH_COMMAND: `ssh -F ${at.sshd.configOf('alice')}` };
    const push = spawn('git', ['push', 'ssh://mesh.example/shop', 'main'], { cwd: at.clone, env });
    const ended = once(push, 'exit');
    await watchStderr(push)('  building');
    await at.mesh('access', 'rm', 'alice');
    expect(await ended).not.toEqual([0, null]);
    // The next push gets the deployment lock, which the hook held during the build.
    await at.create('--build', 'true');
    expect(await at.git('push', 'mesh', 'main')).toMatchObject({ exitCode: 0 });
    expect(await at.control.history('shop')).toHaveLength(1);
  });

  it('lets users push only to the repositories of their apps, including a branch `master`', async () => {
    await using at = await pushWorld();
    await at.mesh('git', 'rm', 'shop');
    const alice = at.sshd.keyOf('alice');
    const added = await at.mesh('access', 'add', alice, '--name', 'alice', '--app', 'shop');
    expect(added.exitCode).toBe(0);
    const as = { GIT_SSH_COMMAND: `ssh -F ${at.sshd.configOf('alice')}` };
    await at.commit('Open the shop', 'hers');
    const push = (app: string): Promise<Output> =>
      run('git', ['push', `ssh://mesh.example/${app}`, 'main:master'], {
        cwd: at.clone,
        env: { ...at.env, ...as },
      });
    expect((await push('bank')).text).toContain('MESH_ERR_ACCESS_REFUSED');
    expect(await push('shop')).toMatchObject({ exitCode: 0 });
    expect(await at.get()).toBe('hers');
    expect((await at.control.history('shop'))[0]?.origin).toMatchObject({
      by: 'alice',
      subject: 'Open the shop',
    });
  });
});

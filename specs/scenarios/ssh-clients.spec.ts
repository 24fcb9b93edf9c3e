/**
 * A Mac deploys to a real sshd, with the ssh_config and login shells that people have.
 * @module-tag slow
 * @module-tag nightly
 */
import { once } from 'node:events';
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { beforeAll, describe, expect, it } from 'vitest';
import { EXIT } from '../../runtime/cli/exit-code.ts';
import { programOnPath } from '../../runtime/workload/process/program.ts';
import { end, mesh, startMeshCommand } from '../support/mesh/command.ts';
import { put } from '../support/scratch.ts';
import { needsSshd, startSshServer, type SshServer } from '../support/ssh-server.ts';
import { nextOutput } from '../support/until.ts';

const AS_MAC = fileURLToPath(new URL('../support/laptop/as-mac.cjs', import.meta.url));
const SERVER = `require('node:http').createServer((_, r) => r.end('hello')).listen(process.env.PORT, '127.0.0.1');`;
const AWKWARD = ["it's", 'a\nb', 'wow!x', 'back\\\\slash\\', '100%s $HOME `id`', ''];

describe('a Mac and a server', needsSshd, () => {
  let ssh: SshServer;
  let onMac: { cwd: string; env: Record<string, string> };
  const type = (...args: string[]) => mesh(['--host', 'server', ...args], onMac);
  const loginWith = (shell: string): void =>
    ssh.put('login', `echo 'Now using node [v24] {ok}'; exec ${shell} -c "$SSH_ORIGINAL_COMMAND"`);

  beforeAll(async () => {
    if (needsSshd.skip === true) return undefined;
    ssh = await startSshServer('ForceCommand login');
    loginWith('/bin/sh');
    // The user's own session already holds the forwarded port.
    const taken = createServer().listen(0, '127.0.0.1');
    await once(taken, 'listening');
    ssh.configure(`Host *
  RequestTTY force
  RemoteCommand tmux new -A
  PermitLocalCommand yes
  LocalCommand echo connected
  ExitOnForwardFailure yes
  LocalForward 127.0.0.1:${(taken.address() as AddressInfo).port} 127.0.0.1:PORT
`);
    // It starts like a Mach-O file, and runs because the C library passes it to sh.
    const bin = join(ssh.laptop, 'bin');
    mkdirSync(bin);
    const program = `\xCA\xFE\xBA\xBE 2>/dev/null\nexec ${programOnPath('ssh')} "$@"\n`;
    writeFileSync(join(bin, 'ssh'), Buffer.from(program, 'latin1'));
    chmodSync(join(bin, 'ssh'), 0o755);
    onMac = {
      cwd: ssh.laptop,
      env: { ...ssh.env, PATH: bin, NODE_OPTIONS: `--require "${AS_MAC}"` },
    };
    put(ssh.laptop, {
      'shop/server.js': SERVER,
      'shop/mesh.json': '{ "data": true, "health": { "stableMs": 0 } }',
    });
    expect(await type('run', 'shop', 'shop')).toMatchObject({ exitCode: 0 });
    return async () => {
      taken.close();
      await ssh[Symbol.asyncDispose]();
    };
  });

  it('applies a project, sends a secret and downloads data', async () => {
    put(ssh.laptop, {
      'site/index.html': 'site',
      'apps.toml': '[apps.site]\nsource = "site"\n',
      token: 'x',
    });
    for (const line of [
      'apply',
      'secret set new TOKEN --from-file token',
      'data export shop -o shop.tgz',
    ])
      expect(await type(...line.split(' ')), line).toMatchObject({ exitCode: 0 });
    expect(await (await fetch(`${ssh.edgeUrl}/site/`)).text()).toBe('site');
    expect(readFileSync(join(ssh.laptop, 'shop.tgz')).readUInt16BE()).toBe(0x1f8b);
  });

  it('opens the dashboard through a tunnel', async () => {
    const child = startMeshCommand(['--host', 'server', 'inspect'], onMac);
    const [link] = await Promise.race([once(child.stdout, 'data'), once(child, 'exit')]);
    expect((await fetch(String(link).trim(), { redirect: 'manual' })).status).toBeLessThan(400);
    await end(child, 'SIGTERM');
  });

  it("refuses the Mac's native packages, and names the server's CPU", async () => {
    put(ssh.laptop, {
      'img/server.js': SERVER,
      'img/package.json': `{ "optionalDependencies": { "a-darwin-arm64": "1", "a-linux-${process.arch}": "1" } }`,
      'img/node_modules/a-darwin-arm64/package.json': '{}',
    });
    const { stdout } = await type('run', 'img', 'img', '--json');
    expect(JSON.parse(stdout).error).toMatchObject({
      code: 'MESH_ERR_SPORE_FOREIGN_PLATFORM',
      hint: expect.stringContaining(`--cpu=${process.arch}`),
    });
  });

  it.for(['sh', 'zsh', 'fish', 'tcsh'])(
    'passes arguments and output unchanged through %s',
    async (name, { skip }) => {
      const shell = programOnPath(name);
      skip(shell === undefined, `${name} is missing (apt-get install ${name})`);
      loginWith(shell);
      const { stdout, stderr } = await type('exec', 'shop', '--', 'printf', '<%s>', ...AWKWARD);
      expect(stdout, stderr).toBe(AWKWARD.map((one) => `<${one}>`).join(''));
      // Without --json, the command is quoted for the shell instead of marked.
      await type('env', 'set', name, `A=${AWKWARD.join()}`);
      const listed = await type('env', 'ls', name, '--json');
      expect(listed.stdout, listed.stderr).toContain(JSON.stringify(AWKWARD.join()));
    },
  );

  it.each([127, 255])("exits with the code %i of an app's program", async (code) => {
    loginWith('/bin/sh');
    const { exitCode, stderr } = await type('exec', 'shop', '--', 'sh', '-c', `exit ${code}`);
    expect([exitCode, stderr]).toEqual([code, '']);
  });

  it('takes the port from SERVER:PORT', async () => {
    const at = (host: string) => mesh(['--host', host, 'exec', 'shop', '--', 'true'], onMac);
    const config = readFileSync(join(ssh.laptop, '.ssh/config'), 'utf8');
    const [, port] = /Port (\d+)/.exec(config) ?? [];
    ssh.configure(config.replace('Host server', 'Host 127.0.0.1').replace(/ +Port .*\n/, ''));
    const { exitCode, stderr } = await at(`127.0.0.1:${port}`);
    expect(exitCode, stderr).toBe(0);
    expect(await at('127.0.0.1:70000')).toMatchObject({ exitCode: EXIT.usage });
  });

  it('reports a lost connection instead of passing on its exit code', async () => {
    const child = startMeshCommand(
      ['--host', 'server', 'exec', 'shop', '--', 'sh', '-c', 'echo up; cat'],
      { ...onMac, stdin: 'pipe' },
    );
    await nextOutput(child.stdout);
    const exited = once(child, 'exit');
    ssh.cut();
    expect((await exited)[0]).toBe(EXIT.unreachable);
  });
});

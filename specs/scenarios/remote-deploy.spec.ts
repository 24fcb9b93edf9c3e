/** From a laptop to a server over a real sshd: what is deployed, sent and kept, and what is said when something is wrong. */
import { once } from 'node:events';
import { mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { EXIT } from '../../runtime/cli/exit-code.ts';
import { startMeshCommand } from '../support/mesh/command.ts';
import { NIGHTLY } from '../support/repetitions.ts';
import { seeded } from '../support/seeded.ts';
import { needsSshd, startSshServer, type SshServer } from '../support/ssh-server.ts';
import { eventually, nextOutput, until } from '../support/until.ts';

const SERVICE = (text: string): string =>
  `require('http').createServer((_, answer) => answer.end('${text}')).listen(process.env.PORT, '127.0.0.1');`;

/** The first sweep adds its mark at some time during these specs, so the mark is left out. */
const filesInRepo = ({ home }): string[] => readdirSync(join(home, 'repo'));

describe('mesh --host', needsSshd, () => {
  let server: SshServer;
  beforeAll(async () => {
    server = await startSshServer();
  });
  afterAll(() => server?.[Symbol.asyncDispose]());

  const here = (name: string): string => join(server.laptop, name);
  const put = (name: string, text: string | Buffer): void => writeFileSync(here(name), text);
  const answerOf = async (app: string): Promise<string> =>
    (await fetch(`${server.edgeUrl}/${app}/`)).text();
  const ok = async (...args: string[]) => {
    const result = await server.type(...args);
    expect([result.exitCode, result.exitCode === 0 ? '' : result.stderr]).toEqual([0, '']);
    return result;
  };
  /** What a person is told: the first line of the error. */
  const refused = async (...args: string[]): Promise<string> => {
    const { exitCode, stderr } = await server.type(...args);
    expect(exitCode, stderr).toBe(EXIT.unreachable);
    return /^error: .*$/m.exec(stderr)?.[0] ?? stderr;
  };

  it('deploys a local folder, and uploads only the changes of the next version', async () => {
    mkdirSync(here('shop'));
    const next = seeded(1);
    put('shop/photo.jpg', Buffer.from(Uint8Array.from({ length: 3_000_000 }, () => next() * 256)));
    put('shop/server.js', SERVICE('first'));
    put(
      'shop/package.json',
      '{"name":"shop","version":"1.0.0","scripts":{"start":"node server.js"}}',
    );
    const first = await ok('--host', 'server', 'run', 'shop', './shop');
    expect(first.stdout).toMatch(/^shop generation 1 succeeded: 1\.0\.0 /);
    expect(first.stderr).toContain('is now trusted for shop');
    expect(await answerOf('shop')).toBe('first');

    put('shop/server.js', SERVICE('second'));
    const second = await ok('--host', 'server', 'run', 'shop', './shop', '--json');
    expect(JSON.parse(second.stdout)).toMatchObject({ app: 'shop', outcome: 'succeeded' });
    expect(second.stderr).not.toContain('is trusted');
    expect(second.stderr).toMatch(/Sent \d\d?(\.\d)? KiB of shop/);
    expect(await answerOf('shop')).toBe('second');
  });

  it('exits like a local deployment if the new version does not start', async () => {
    put('shop/server.js', 'process.exit(3)');
    const { exitCode, stderr } = await server.type('--host', 'server', 'run', 'shop', './shop');
    expect([exitCode, stderr]).toEqual([
      EXIT.failed,
      expect.stringContaining('MESH_ERR_CLI_DEPLOYMENT_REVERTED'),
    ]);
    expect(await answerOf('shop')).toBe('second');
  });

  it('looks for the programs of an app on the server, and packs the next version once', async () => {
    // No PATH but that of logins there has it.
    server.put('serve-it', 'exec node "$@"');
    mkdirSync(here('tool'));
    put(
      'tool/package.json',
      '{"name":"tool","version":"1.0.0","scripts":{"start":"serve-it server.js"}}',
    );
    const stored = (): number => filesInRepo(server).length;
    for (const [text, packages] of [
      ['one', 2],
      ['two', 1],
    ] as const) {
      put('tool/server.js', SERVICE(text));
      const before = stored();
      await ok('--host', 'server', 'run', 'tool', './tool');
      expect([await answerOf('tool'), stored() - before]).toEqual([text, packages]);
    }
  });

  // ssh-clients.spec.ts also sends a secret and downloads data.
  it('uploads local files, and downloads the files that a command writes', NIGHTLY, async () => {
    put('password.txt', 'hunter2\n');
    await ok('--host=server', 'secret', 'set', 'shop', 'PASSWORD', '--from-file', 'password.txt');
    put('.env', 'REGION=eu\n');
    await ok('--host', 'server', 'secret', 'set', 'shop', '--env-file', '.env');
    expect((await ok('--host', 'server', 'env', 'ls', 'shop')).stdout).toBe(
      'PASSWORD=••••••\nREGION=••••••\n',
    );
    await ok('keygen', 'alice');
    await ok('--host', 'server', 'trust', 'add', 'alice.pub', '--app', 'shop');
    expect((await ok('--host', 'server', 'trust', 'ls')).stdout).toMatch(/^alice +shop /m);

    mkdirSync(here('notes'));
    put(
      'notes/server.js',
      `require('fs').writeFileSync(process.env.MESH_DATA_DIR + '/a', 'kept');\n${SERVICE('')}`,
    );
    put(
      'notes/mesh.json',
      '{"name":"notes","version":"1.0.0","data":true,"runtime":{"command":"node","args":["server.js"]}}',
    );
    await ok('--host', 'server', 'run', 'notes', 'notes');
    expect((await ok('--host', 'server', 'data', 'export', 'notes')).stdout).toBe(
      'notes-data.tar.gz\n',
    );
    expect(statSync(here('notes-data.tar.gz')).mode & 0o777).toBe(0o600);
    await ok('--host', 'server', 'data', 'import', 'notes', 'notes-data.tar.gz');
    // Nothing is left of what was lent.
    expect(filesInRepo(server).filter((name) => !name.endsWith('.spore'))).toEqual([]);
  });

  it('reports the result of a deployment whose connection was lost', async () => {
    put('shop/server.js', SERVICE('third'));
    const child = startMeshCommand(['--host', 'server', 'run', 'shop', './shop'], {
      cwd: server.laptop,
      env: server.env,
    });
    let output = '';
    child.stderr?.on('data', (text: Buffer) => (output += text.toString()));
    const ended = once(child, 'exit');
    await until(
      () => output.includes('pending'),
      () => output,
    );
    server.cut();
    expect(await ended).toEqual([EXIT.unreachable, null]);
    await eventually(() =>
      expect(output).toContain('The connection to server closed while shop was being deployed.'),
    );
    await until(async () => (await answerOf('shop')) === 'third');
    await until(
      async () =>
        !(await server.typeThere('history', 'shop', '--json')).stdout.includes('"pending"'),
    );
    const line =
      'The last deployment of shop (1.0.0) finished after you disconnected: succeeded.\n';
    expect((await ok('--host', 'server', 'ps')).stderr).toBe(line);
    expect((await ok('--host', 'server', 'ps')).stderr).not.toContain('Running on server');
  });

  it('leaves only a temporary file if the receiving process is killed', async () => {
    const repo = join(server.home, 'repo');
    const before = filesInRepo(server);
    const temporary = (): string[] => readdirSync(repo).filter((name) => name.endsWith('.tmp'));
    const { MESH_HOME, PATH } = { MESH_HOME: server.home, PATH: process.env['PATH'] ?? '' };
    const child = startMeshCommand(['receive', 'shop'], {
      cwd: server.laptop,
      env: { MESH_HOME, PATH },
      stdin: 'pipe',
    });
    const ended = once(child, 'exit');
    child.stdout?.resume();
    const offer = {
      bytes: 9,
      digest: 'a'.repeat(64),
      groups: 1,
      hasOffsets: false,
      isWhole: false,
    };
    const message = Buffer.from(JSON.stringify({ do: 'file', name: 'a', offer }));
    const header = Buffer.from([0x6a, 0, 0, 0, message.length]);
    child.stdin?.write(Buffer.concat([header, message]));
    await until(() => temporary().length === 1);
    child.kill('SIGKILL');
    await ended;
    expect(temporary()).toHaveLength(1);
    put('shop/server.js', SERVICE('fourth'));
    await ok('--host', 'server', 'run', 'shop', './shop');
    expect(temporary()).toEqual([]);
    expect(filesInRepo(server)).toHaveLength(before.length + 1);
  });

  it('reads the server from a variable or a file, and prints it first', async () => {
    put('mesh.toml', 'host = "server"\n');
    expect((await ok('ps')).stderr).toContain(`Running on server (set by ${here('mesh.toml')})`);
    // Commands about files of here, and a state folder of here.
    expect((await ok('keygen', 'bob')).stderr).not.toContain('Running on server');
    expect((await server.type('--home', 'elsewhere', 'ps')).stderr).toContain(
      'MESH_ERR_CONTROL_UNREACHABLE',
    );
    put('mesh.toml', '');
    expect((await ok('--host', 'server', 'ps')).stderr).not.toContain('Running on server');
  });

  it("opens the server's dashboard through a tunnel that closes when the command exits", async () => {
    const child = startMeshCommand(['--host', 'server', 'inspect'], {
      cwd: server.laptop,
      env: server.env,
    });
    const ended = once(child, 'exit');
    child.stderr?.resume();
    const [text] = (await nextOutput(child.stdout ?? child)) as [Buffer];
    const url = text.toString().trim();
    expect((await fetch(url)).status).toBe(200);
    child.kill('SIGINT');
    expect(await ended).toEqual([EXIT.interrupted, null]);
    await expect(fetch(url)).rejects.toMatchObject({ cause: { code: 'ECONNREFUSED' } });
  });

  it('reports the cause of a failure, and the next step', async () => {
    mkdirSync(here('shop'), { recursive: true });
    server.configure(`Host closed
  HostName 127.0.0.1
  Port 1
Host stranger
  HostName 127.0.0.1
  Port PORT
  StrictHostKeyChecking yes
  UserKnownHostsFile /dev/null
Host keyless
  HostName 127.0.0.1
  Port PORT
  IdentitiesOnly yes
  IdentityFile ${here('nothing')}
  StrictHostKeyChecking no
  UserKnownHostsFile /dev/null
`);
    const cases = {
      closed: 'the connection was refused',
      stranger: 'its host key is unknown',
      keyless: 'it rejected all of your keys',
    };
    for (const [host, reason] of Object.entries(cases))
      for (const args of [['ps'], ['run', 'shop', './shop']])
        expect(await refused('--host', host, ...args)).toContain(reason);
    server.put(
      'mesh',
      '[ "$1" = --version ] && echo 0.1.0 && exit; echo "error: unknown command" >&2; exit 2',
    );
    expect((await server.type('--host', 'server', 'run', 'shop', './shop')).stderr).toMatch(
      /server.* 0\.1\.0.*MESH_ERR_CONTROL_TOO_OLD/s,
    );
    server.put('mesh', 'exit 127');
    expect(await refused('--host', 'server', 'run', 'shop', './shop')).toMatch(
      /`mesh` program.*on server/,
    );
  });
});

/** A visitor on another computer reaches an app only through its own domain, whatever is in front of the mesh. */
import { spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { theAuthority } from '../runtime/edge/edge-certificates.ts';
import { blocksOf } from '../support/docs/markdown.ts';
import { openLab, type Lab, type LabServer } from '../support/mesh/lab.ts';
import { needs } from '../support/needs.ts';
import { put } from '../support/scratch.ts';
import { until } from '../support/until.ts';

const MANUAL = blocksOf(readFileSync(new URL('../../docs/domains.md', import.meta.url), 'utf8'));
const recipeWith = (word: string) => MANUAL.find(({ text }) => text.includes(word)).text;

const [SERVER, VISITOR, MEMBER] = ['10.77.0.1', '10.77.0.2', '192.0.2.7'];
const SHOP = 'shop.example.com';

/** Each app listens on every interface, as most do, and answers with what it was told. */
const APP = `require('node:http').createServer(({ headers }, response) =>
  response.end(JSON.stringify({ app: process.env.NAME, headers }))).listen(process.env.PORT);`;

/** The mesh cannot choose the address at which a program other than Node listens. */
const OTHER_APP = `import http.server as h, os
h.HTTPServer(('0.0.0.0', int(os.environ['PORT'])), h.SimpleHTTPRequestHandler).serve_forever()`;

const APPS = {
  shop: `hosts = ["${SHOP}", "http://old.example.com"]`,
  admin: '',
  stats: `hosts = ["http://stats.example.com"]\nedge.allowFrom = ["${MEMBER}"]`,
  // No certificate covers this host.
  vault: `hosts = ["vault.example.com"]\nedge.basicAuth = ["ann:{SHA}${hash('sha1', 'x', 'base64')}"]`,
};

/** The `mesh.toml` of each way to publish the mesh. */
const SETTINGS = {
  'with public ports': `listen = [":80", ":443"]\ncertificates = [{ cert = "cert.pem", key = "key.pem" }]`,
  'behind a web server': recipeWith('trusted_proxies'),
};

const CLAIMS = [
  `X-Forwarded-For: ${MEMBER}`,
  'X-Forwarded-For: 127.0.0.1',
  `X-Real-IP: ${MEMBER}`,
  `CF-Connecting-IP: ${MEMBER}`,
  `X_Forwarded_For: ${MEMBER}`,
  `Forwarded: for=${MEMBER};host=forged.example;proto=https`,
  'X-Forwarded-Host: forged.example',
  'X-Forwarded-Server: forged.example',
  'X-Forwarded-Prefix: /forged',
  'X-Forwarded-Proto: https',
  'X-Forwarded-Scheme: https',
  'X-Forwarded-Ssl: on',
  'X-Forwarded-Port: 4711',
];
/** A proxy removes the headers that Connection lists (RFC 9110 §7.6.1). */
const UNSET = 'Connection: X-Forwarded-For, X-Forwarded-Proto, X-Forwarded-Host, Via';
const FORGERIES = [[], ...CLAIMS.map((line) => [line]), CLAIMS, [UNSET], [...CLAIMS, UNSET]];

/** The ways to name an app on the server itself. */
const LOCAL_NAMES = [
  ['admin.localhost', '/'],
  ['shop.localhost', '/'],
  ...[SERVER, '127.0.0.1', 'localhost', 'myserver', 'my.lan'].map((host) => [host, '/admin/']),
];

const FORWARDER = `const net = require('node:net'), [from, to] = process.argv.slice(1);
net.createServer((visitor) => require('node:stream').pipeline(visitor, net.connect(to, '127.0.0.1'), visitor, () => {})).listen(from);`;

const forwarder = (from: number, to: number) => () =>
  [process.execPath, '-e', FORWARDER, from, to].map(String);

function nginx(folder: string) {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
    .map((name) => `${name}_temp_path ${folder}/${name};`)
    .join('\n');
  put(folder, {
    'nginx.conf': `daemon off; pid ${folder}/nginx.pid; error_log stderr; events {}
      http { access_log off; ${temporary} ${recipeWith('proxy_pass')} }`,
  });
  return ['nginx', '-e', 'stderr', '-c', `${folder}/nginx.conf`];
}

/** The site accepts every host, as nginx's first server does, so that Caddy itself refuses none. */
function caddy(folder: string) {
  const site = recipeWith('reverse_proxy').replace(SHOP, 'http://:81');
  put(folder, { Caddyfile: `{\n admin off\n auto_https off\n}\n${site}\n` });
  const env = ['HOME', 'XDG_CONFIG_HOME', 'XDG_DATA_HOME'].map((name) => `${name}=${folder}`);
  return ['env', ...env, 'caddy', 'run', '--config', `${folder}/Caddyfile`];
}

/** `client` is the address that apps are told, and `vault` the status of a request without a password. */
const ENTRANCES = {
  'with public ports': [
    { name: 'port 80', port: 80, client: VISITOR, vault: 308 },
    { name: 'port 443', port: 443, client: VISITOR, vault: 401, scheme: 'https' },
    { name: 'a forwarder', port: 82, client: '127.0.0.1', vault: 308, front: forwarder(82, 80) },
  ],
  'behind a web server': [
    { name: 'nginx', port: 80, client: VISITOR, vault: 401, front: nginx },
    { name: 'Caddy', port: 81, client: VISITOR, vault: 401, front: caddy },
  ],
};

const PROGRAMS = ['ip', 'curl', 'nginx', 'caddy', 'openssl', 'python3', 'pasta'] as const;

describe('a visitor', needs('root', ...PROGRAMS), () => {
  let lab: Lab;
  let server: LabServer;
  let visitor: LabServer;

  /** The server's listening TCP sockets, as `ADDRESS:PORT`. */
  const listeners = () => server.run('ss', '-Hltn').match(/(?<=^\S+ +\d+ +\d+ +)\S+/gm) ?? [];

  async function startFront([program, ...args]: string[], port: number) {
    const [ip, ...inside] = server.inside;
    const child = spawn(ip, [...inside, program, ...args], { stdio: 'ignore' });
    const isOpen = () => listeners().some((address) => address.endsWith(`:${port}`));
    await until(isOpen, `${program} listens`);
    return { [Symbol.asyncDispose]: async () => void (child.kill(), await until(() => !isOpen())) };
  }

  /** Sends one request for each forgery. */
  function visit({ port, scheme = 'http' }, host: string, path = '/', forgeries = FORGERIES) {
    const requests = forgeries.flatMap((lines) =>
      ['--next', '-sk', '-w', '%{http_code}\t', `${scheme}://${SERVER}:${port}${path}`].concat(
        [`Host: ${host}`, ...lines].flatMap((line) => ['-H', line]),
        '--http1.1',
      ),
    );
    const replies = visitor.run('curl', ...requests.slice(1)).split('\t');
    return forgeries.map((sent, at) => {
      const body = JSON.parse(replies[at].slice(0, -3) || '{}');
      return { sent, status: Number(replies[at].slice(-3)), ...body };
    });
  }

  const statusesOf = (replies) => [...new Set(replies.map(({ status }) => status))];

  beforeAll(() => {
    lab = openLab(2);
    [server, visitor] = lab.machines;
    const { cert, key } = theAuthority().issue(`DNS:${SHOP}`);
    const tables = Object.entries(APPS).map(
      ([app, lines]) => `[apps.${app}]\nsource = "./app"\nenv.NAME = "${app}"\n${lines}\n`,
    );
    const manifest = '{ "health": { "warmupMs": 20, "stableMs": 20 } }';
    put(lab.folder, {
      'cert.pem': cert + theAuthority().intermediate,
      'key.pem': key,
      'site/apps.toml': [...tables, '[apps.other]\nsource = "./other"\n'].join('\n'),
      'site/app/server.js': APP,
      'site/app/Procfile': 'web: node server.js\n',
      'site/app/mesh.json': manifest,
      'site/other/server.py': OTHER_APP,
      'site/other/Procfile': 'web: python3 server.py\n',
      'site/other/mesh.json': manifest,
    });
  });
  afterAll(() => lab[Symbol.asyncDispose]());

  describe.each(Object.keys(SETTINGS))('of a mesh %s', (setup) => {
    beforeAll(async () => {
      put(lab.folder, { 'mesh.toml': `allowed_hosts = ".lan"\n${SETTINGS[setup]}\n` });
      await server.up('up', '--nodes', '1', '--config', `${lab.folder}/mesh.toml`);
      await server.start('apply', `${lab.folder}/site/apps.toml`);
      await until(() => server.get('/admin/').includes('"app":"admin"'));
      // The next runtime adopts the apps.
      return () => until(() => server.kill('main.ts') === 0);
    });

    describe.each(ENTRANCES[setup])('through $name', (entrance) => {
      const { port, front, client, scheme = 'http' } = entrance;
      beforeAll(async () => {
        const started = front && (await startFront(front(lab.folder), port));
        return () => started?.[Symbol.asyncDispose]();
      });

      it('reaches no app by a name that is not its domain', () => {
        for (const [host, path] of LOCAL_NAMES)
          expect(statusesOf(visit(entrance, host, path)), host + path).toEqual([421]);
        const apps = visit(entrance, 'old.example.com', '/admin/').map(({ app }) => app);
        expect(new Set(apps)).toEqual(new Set(['shop']));
      });

      it('cannot choose the address, host, scheme or prefix that the app is told', () => {
        const host = scheme === 'https' ? SHOP : 'old.example.com';
        const told = {
          'x-forwarded-for': client,
          'x-forwarded-host': host,
          'x-forwarded-proto': scheme,
        };
        for (const { sent, headers } of visit(entrance, host)) {
          const { forwarded, ...others } = headers;
          const reported = Object.entries(others).filter(([name]) => /forw|ip$/.test(name));
          expect(Object.fromEntries(reported), sent.join()).toEqual(told);
          expect(forwarded).toBeOneOf([
            undefined,
            `for="${client}";proto=${scheme};host="${host}"`,
          ]);
        }
      });

      it('does not pass allowFrom', () => {
        expect(statusesOf(visit(entrance, 'stats.example.com'))).toEqual([403]);
      });

      it('is asked for a password over plain HTTP only if the mesh has no HTTPS', () => {
        expect(statusesOf(visit(entrance, 'vault.example.com'))).toEqual([entrance.vault]);
      });
    });

    it("can connect to no port of the server but the mesh's public ones", () => {
      const ports = new Set(listeners().map((address) => Number(/\d+$/.exec(address)[0])));
      // curl exits with 7 if the connection is refused.
      const connects = (port) =>
        visitor.run('sh', '-c', `curl -s -o /dev/null ${SERVER}:${port}; echo $?`) !== '7\n';
      const own = ENTRANCES[setup].filter(({ front }) => !front).map(({ port }) => port);
      expect(ports.size).toBeGreaterThan(Object.keys(APPS).length);
      expect(new Set([...ports].filter(connects))).toEqual(new Set(own));
    });

    if (setup === 'with public ports')
      it('cannot forge an address through a tunnel to the local port', async () => {
        await using _ = await startFront(forwarder(83, 8080)(), 83);
        expect(statusesOf(visit({ port: 83 }, 'stats.example.com'))).toEqual([403]);
        const [{ error }] = visit({ port: 83 }, SHOP, '/', [CLAIMS]);
        expect(error.code).toBe('MESH_ERR_EDGE_PROXY_UNTRUSTED');
      });
  });
});

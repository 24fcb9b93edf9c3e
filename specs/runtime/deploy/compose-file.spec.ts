import { execFileSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { parseProject } from '../../../runtime/deploy/apps-file.ts';
import { draftProject, secretsIn } from '../../../runtime/deploy/compose-file.ts';
import { converted, one } from '../../support/apps/converted.ts';
import { errorWith } from '../../support/thrown-code.ts';

const argumentsOf = (line, env = {}) =>
  execFileSync('/bin/sh', ['-c', `printf '%s\\0' ${line}`], { env, encoding: 'utf8' })
    .split('\0')
    .slice(0, -1);

describe('draftProject', () => {
  it('drafts a project without secret values, and lists the remaining manual steps', () => {
    const { apps, text, notes, secrets } = converted(`
x-app: &app
  build: { context: ./shop }
  depends_on: { main_db: { condition: service_healthy } }
services:
  web:
    <<: *app
    labels: ["traefik.http.routers.web.rule=Host(\`shop.example.com\`)"]
    deploy: { replicas: 2 }
    environment: { API: 1.10, PORT: 80, a.b: c, OUTSIDE: ~, DB_URL: "postgres://a:swordfish@main_db/a" }
  mails:
    <<: *app
    command: [node, mails.js, two words]
    environment: { DB_HOST: main_db }
  main_db:
    image: postgres:17
    environment: [POSTGRES_PASSWORD=swordfish, OPTIONS=a=b]
    volumes: ["db:/var/lib/postgresql/data"]`);
    expect(apps).toMatchObject({
      web: {
        source: './shop',
        after: ['main-db'],
        hosts: ['shop.example.com'],
        instances: { min: 2 },
        env: { API: '1.10' },
        secrets: ['OUTSIDE', 'DB_URL'],
      },
      mails: { type: 'worker', command: "node mails.js 'two words'" },
      'main-db': {
        source: 'docker://postgres:17',
        type: 'tcp',
        volumes: ['/var/lib/postgresql/data'],
        env: { OPTIONS: 'a=b' },
        secretsFrom: 'compose.yaml#main_db',
      },
    });
    expect(text).not.toContain('swordfish');
    expect(secrets.get('web').get('DB_URL')).toBe('postgres://a:swordfish@{address:main-db}/a');
    for (const note of ['MESH_SERVICE_MAIN_DB', 'variable PORT', 'mesh secret set web OUTSIDE'])
      expect(notes).toContain(note);
    expect(apps.web.unconverted).toEqual([expect.stringContaining('variable a.b')]);
  });

  it('names every key that it does not convert, at any depth, without its value', () => {
    const { notes, unconverted, text } = converted(`
future: swordfish
volumes: { a: { driver_opts: { type: swordfish } } }
services:
  a:
    image: a
    cap_add: [NET_ADMIN]
    networks: [back]
    restart: on-failure
    stop_signal: SIGKILL
    labels: { backup: swordfish }
    healthcheck: { test: a, timeout: 1s }
    deploy: { replicas: many, resources: { reservations: { cpus: 1 } } }
    volumes: [{ source: a, target: /a, volume: { nocopy: true } }]`);
    expect([...notes.matchAll(/^Not converted.*: (.*)\.$/gm)].map(([, keys]) => keys)).toEqual([
      'restart, stop_signal, labels.backup, healthcheck.timeout, deploy.replicas, ' +
        'deploy.resources.reservations.cpus, volumes.0.volume.nocopy',
    ]);
    expect(unconverted.match(/^\S+/gm)).toEqual([
      'future',
      'volumes.a.driver_opts.type',
      'cap_add',
    ]);
    expect(text).not.toContain('swordfish');
    expect(notes).toContain('networks');
  });

  // The expected values are those of `docker compose config`.
  it.each([
    ['${A}-$A-$$A-$-$1', 'a-a-$A-$-$1'],
    ['${NONE:-x}${EMPTY:-y}${EMPTY-z}', 'xy'],
    ['${A:+x}${EMPTY:+y}${EMPTY+z}${NONE+w}', 'xz'],
    ['${NONE:-${NONE:-{${A}}}y}}', '{a}y}'],
    ['${BOTH}${NONE}', 'shell'],
  ])('interpolates %s', (V, value) => {
    const files = { '.env': 'A=a\nEMPTY=\nBOTH=file' };
    expect(one({ image: 'a', environment: { V } }, files, { BOTH: 'shell' }).variables.V).toBe(
      value,
    );
  });

  it.each([
    ['a\n  --b "c \\" d"\n  e\\ f \'\' $$G *', ['a', '--b', 'c " d', 'e f', '', '$G', '*']],
    ['a && b', ['a']],
    [
      ['a', "--url=it's:${PASSWORD}", '${MODE:-b c}'],
      ['a', "--url=it's:p w", 'b c'],
    ],
  ])('passes the arguments of the command %j to the program', (command, words) => {
    const { app, text } = one({ build: '.', command }, { '.env': 'PASSWORD=swordfish' });
    expect(argumentsOf(app.command, { PASSWORD: 'p w' })).toEqual(words);
    expect(text).not.toContain('swordfish');
  });

  it("does not write a secret from an image's command to the file", () => {
    const { app, secrets } = one({ image: 'redis', command: '--requirepass ${PASS:-swordfish}' });
    expect(argumentsOf(app.command)).toEqual(['--requirepass', '{secret:PASS}']);
    expect(secrets.get('a')).toEqual(new Map([['PASS', 'swordfish']]));
  });

  it('follows include, extends, env_file and profiles, each relative to its own file', () => {
    const compose = `
include: [infra/compose.yaml]
services:
  web:
    extends: { file: base/common.yaml, service: app }
    env_file: [web.env, { path: absent.env, required: false }]
    environment: [B=own, TAG]
    command: [own]
    volumes: ["other:/data"]
  debug: { image: a, profiles: [debug] }`;
    const files = {
      '.env': 'TAG=7',
      'web.env': 'B=file\nC=file$TAG',
      'infra/.env': 'TAG=6\nNAME=redis',
      'infra/compose.yaml':
        'services: { kv: { image: "$NAME:$TAG", volumes: ["./a.conf:/a.conf"] } }',
      'base/common.yaml': `services:
        root: { environment: { A: root, B: root }, command: [root] }
        app: { extends: root, build: ., volumes: ["./code:/data:ro"] }`,
    };
    const { apps, notes, secrets } = converted(compose, files);
    expect(Object.keys(apps)).toEqual(['kv', 'web']);
    expect(apps.kv).toMatchObject({
      source: 'docker://redis:7',
      files: { '/a.conf': './infra/a.conf' },
    });
    expect(apps.web).toMatchObject({ source: './base', command: 'own', data: true });
    expect(apps.web.env).toEqual({ A: 'root', B: 'own' });
    expect(Object.fromEntries(secrets.get('web'))).toEqual({ C: 'file7', TAG: '7' });
    expect(notes).toContain('COMPOSE_PROFILES=debug');
    expect(converted(compose, files, { COMPOSE_PROFILES: 'debug' }).apps).toHaveProperty('debug');
  });

  it('turns a service that must complete first into a release command', () => {
    const { apps } = converted(`services:
      migrate: { build: ., command: node migrate.js, restart: "no" }
      web: { build: ., depends_on: { migrate: { condition: service_completed_successfully } } }`);
    expect(apps).toMatchObject({
      migrate: { instances: { max: 0 }, release: ['node', 'migrate.js'] },
      web: { after: ['migrate'] },
    });
  });

  it('links service names and aliases, even on a port that the app itself uses', () => {
    const { apps } = converted(`services:
      web:
        image: web
        ports: ["8000:80"]
        environment: { DB_HOST: pg, API: "http://api/v1", SEARCH_URL: "http://search:7700" }
      mails: { image: web }
      api: { image: api }
      search: { image: search }
      db: { image: postgres, container_name: pg }`);
    expect(apps.web).toMatchObject({ port: 80, after: ['db', 'api', 'search'] });
    expect([apps.mails.type, apps.api.type]).toEqual(['worker', undefined]);
    expect(apps.web.env.API).toBe('http://api/v1');
    expect(apps.web.links).toEqual({
      'pg:5432': 'db',
      'db:5432': 'db',
      'api:80': 'api',
      'search:7700': 'search',
    });
  });

  it('links every name of a service, or says that it does not resolve', () => {
    const { apps, notes } = converted(`services:
      web: { image: web, expose: [80] }
      git: { image: git, expose: [3000, 9000], container_name: forge, hostname: code, networks: { default: { aliases: [scm] } } }
      metrics: { image: metrics, container_name: prom }`);
    expect(Object.keys(apps.web.links)).toEqual([
      'git:3000',
      'forge:3000',
      'code:3000',
      'scm:3000',
    ]);
    for (const name of ['metrics:PORT', 'prom:PORT', 'forge:9000', 'Not converted: hostname'])
      expect(notes).toContain(name);
    expect(notes).not.toContain('forge:3000');
    expect(
      converted('services: { a: { build: . }, b: { image: redis, hostname: kv } }').notes,
    ).toContain('b, kv');
  });

  it('does not take a UDP port for a TCP port', () => {
    const { apps, notes } = converted(`services:
      web: { image: web, environment: { STATS: "stats:8125", LOG: "udp://log:514", DNS: "dns:5353" } }
      stats: { image: stats, ports: ["8120-8130:8120-8130/udp"], environment: { PORT: 8125 } }
      log: { image: log }
      dns: { image: dns, expose: [5353/udp, 5353/TCP] }`);
    expect([apps.web.links, apps.stats.port, apps.log.port]).toEqual([
      { 'dns:5353': 'dns' },
      undefined,
      undefined,
    ]);
    expect(notes).toMatch(/STATS .* UDP[^]*LOG .* UDP/);
  });

  it("interpolates the project's name, and env files as Compose does", () => {
    const compose = `name: shop
services:
  base: { build: ./code }
  a: { extends: base, build: { target: b }, env_file: [a.env, b.env], environment: [NAME=$COMPOSE_PROJECT_NAME] }`;
    const { apps, secrets } = converted(compose, { 'a.env': 'A=1$$', 'b.env': 'B=${A}2' });
    expect([apps.a.source, apps.a.env]).toEqual(['./code', { NAME: 'shop' }]);
    expect(Object.fromEntries(secrets.get('a'))).toEqual({ A: '1$', B: '1$2' });
  });

  it('links several ports of a service, and leaves the web port of a mail server to its image', () => {
    const { apps } = converted(`services:
      web: { image: web, depends_on: [store], environment: { SMTP_HOST: mail, SMTP_PORT: 1025 } }
      store: { image: store, expose: [9000, 9001] }
      mail: { image: mail }`);
    expect(apps.web.links).toEqual({
      'mail:1025': 'mail-p1025',
      'store:9000': 'store',
      'store:9001': 'store-p9001',
    });
    expect(apps.store).toMatchObject({ port: 9_000, ports: { p9001: 9_001 } });
    expect([apps.mail.port, apps.mail.type, apps.mail.ports]).toEqual([
      undefined,
      undefined,
      { p1025: 1_025 },
    ]);
  });

  it('substitutes an address in a secret if an earlier draft has no link for it', () => {
    const compose =
      'services: { a: { image: a, environment: [URL=http://u:pw@b:80/] }, b: { image: b } }';
    const saved = parseProject('[apps.a]\nsource = "docker://a"', '');
    expect(secretsIn(compose, 'compose.yaml', saved).get('a').get('URL')).toBe(
      'http://u:pw@{address:b}/',
    );
  });

  it.each([
    ['', {}, 'my-blog-'],
    ['name: Wiki_2', {}, 'wiki-2-'],
    ['name: wiki', { COMPOSE_PROJECT_NAME: 'shop' }, 'shop-'],
    ['name: wiki', { COMPOSE_PROJECT_NAME: '' }, ''],
  ])('names the apps after the project, with "%s" and %j', (name, env, prefix) => {
    const compose = `${name}\nservices: { web: { image: a, depends_on: [db] }, db: { image: postgres } }`;
    const [web, db] = draftProject(compose, '/absent/My Blog/compose.yaml', env, true);
    expect([web.app, db.app]).toEqual([`${prefix}web`, `${prefix}db`]);
    expect(web.fields).toMatchObject({ after: [db.app], links: { 'db:5432': db.app } });
    expect(db.fields.formerName).toBe(prefix ? 'db' : undefined);
  });

  const checking = (url) => ({ healthcheck: { test: ['CMD', 'curl', '-f', url] } });
  it.each([
    [{ ports: ['2222:22'] }, undefined],
    [{ ports: ['2222:22'], ...checking('http://127.0.0.1:3000') }, 3_000],
    [{ ports: ['22000:22000'], ...checking('localhost:8384/health') }, 8_384],
    [{ ports: ['80:8080'], ...checking('http://localhost:9000/ready') }, 8_080],
    [checking('http://localhost/'), 80],
    [checking('https://localhost:8443/'), undefined],
    [{ image: 'rabbitmq', ports: ['15672:15672'] }, 5_672],
    [{ image: 'postgres', expose: ['5433'] }, 5_433],
  ])('finds the port of %j', (service, port) => {
    expect(one({ image: 'a', ...service }).app.port).toBe(port);
  });

  it.each([
    [{}, { command: 'worker' }],
    [{ command: 'gunicorn --workers 4 shop' }, { command: 'celery -A shop' }],
    [{ command: 'server' }, {}],
    [{}, { command: 'php artisan horizon' }],
  ])('treats %j as a web app, and %j with the same image as a worker', (web, other) => {
    const services = { other: { image: 'a', ...other }, web: { image: 'a', ...web } };
    const { apps } = converted(JSON.stringify({ services }));
    expect([apps.web.type, apps.other.type]).toEqual([undefined, 'worker']);
  });

  it.each([
    [{ command: 'mc mb store/files' }, undefined],
    [{ command: 'node index.js' }, undefined],
    [{ command: 'sh /queues/create.sh' }, 'worker'],
    [{ ports: ['80'] }, undefined],
    [{ image: 'postgres' }, 'tcp'],
    [{ image: undefined, build: '.', command: 'node bot.js' }, 'worker'],
  ])('lets %j with restart: "no" either exit or keep running', (service, type) => {
    const { app } = one({ image: 'a', restart: 'no', ...service });
    expect(app).toMatchObject({ mayExit: true });
    expect([app.once, app.instances, app.type]).toEqual([undefined, undefined, type]);
  });

  it('does not give the port of an image to its setup command', () => {
    const setup = { image: 'a', command: 'migrate', restart: 'no' };
    const services = { setup, web: { image: 'a', command: 'run' } };
    const { apps } = converted(JSON.stringify({ services }));
    expect([apps.web.type, apps.setup.type]).toEqual([undefined, 'worker']);
  });

  it.each([
    [{ interval: '2s', retries: '5' }, undefined],
    [{ interval: '2s', start_period: '10s' }, 130_000],
    [{ interval: '1m', retries: '5' }, 300_000],
  ])('never lowers the start timeout for %j', (check, startTimeoutMs) => {
    const { app } = one({ image: 'a', healthcheck: { test: 'a', ...check } });
    expect(app.health.startTimeoutMs).toBe(startTimeoutMs);
  });

  it('orders services that all refer to each other, and respects depends_on', () => {
    const names = Array.from({ length: 66 }, (_, at) => `s${at}`);
    const service = { image: 'a', environment: { PEERS: names.map((name) => `${name}:1`).join() } };
    const services = Object.fromEntries(names.map((name) => [name, service]));
    services.s65 = { ...service, depends_on: ['s0'] };
    const { apps } = converted(JSON.stringify({ services }));
    expect(apps.s65.after).toContain('s0');
    expect(Object.keys(apps.s0.links)).toHaveLength(64);
    expect(apps.s0.env.PEERS).toMatch(/s63:1,\{address:s64\}/);
  });

  it('converts health checks, limits and mounts of an image', () => {
    const service = {
      image: 'a',
      healthcheck: { test: 'a || b', interval: '5s', retries: '2', start_period: '1m30s' },
      deploy: { resources: { limits: { cpus: '0.5', memory: '1g' } } },
      stop_signal: 'INT',
      shm_size: '256mb',
      environment: ['discovery.type=single', 'keystore.password=swordfish'],
      volumes: ['./data:/var/lib/a', './init:/docker-entrypoint-initdb.d', '/run/a.sock:/a.sock'],
    };
    const { app, unconverted } = one(service, { 'data/a': '', 'init/a.sql': '' });
    expect(app).toMatchObject({
      health: { command: ['sh', '-c', 'a || b'], intervalMs: 5_000, failuresMax: 2 },
      nutrients: { cpu_milli: 500, memory_mb: 1_024 },
      stopSignal: 'SIGINT',
      shmBytes: 268_435_456,
      env: { 'discovery.type': 'single' },
      secrets: ['keystore.password'],
      volumes: ['/var/lib/a'],
      files: { '/docker-entrypoint-initdb.d': './init' },
    });
    for (const source of ['./data', '/run/a.sock']) expect(unconverted).toContain(source);
  });

  const ROUTER = 'traefik.http.routers.a';
  const HOST = { [`${ROUTER}.rule`]: 'Host(`a.com`)' };
  const using = (kind, value) => ({
    [`${ROUTER}.middlewares`]: 'm@docker',
    [`traefik.http.middlewares.m.${kind}`]: value,
  });
  const LOGIN = `ann:{SHA}${'a'.repeat(27)}=`;
  const AUTH = { ...HOST, ...using('basicAuth.users', LOGIN) };
  const GATE = { basicAuth: [LOGIN] };
  const OTHER = { 'traefik.http.routers.b.rule': 'Host(`a.com`)' };
  const defining = (settings) =>
    Object.fromEntries(
      Object.entries(settings).map(([key, value]) => [`traefik.http.middlewares.${key}`, value]),
    );
  const API = { [`${ROUTER}.rule`]: '(Host(`a.com`) || Host(`b.com`)) && PathPrefix(`/api`)' };
  it.each([
    [API, ['a.com/api', 'b.com/api'], { keepPath: true }],
    [{ ...API, ...using('stripprefix.prefixes', '/api') }, ['a.com/api', 'b.com/api']],
    [{ ...HOST, ...using('compress', 'true') }, ['a.com']],
    [{ ...HOST, ...using('basicauth.users', 'a:b') }, []],
    [AUTH, ['a.com'], GATE],
    [{ ...AUTH, ...defining({ 'm.basicauth.usersfile': '/users' }) }, [], GATE],
    [{ ...AUTH, ...defining({ 'm.basicauth.headerfield': 'X-User' }) }, [], GATE],
    [{ ...AUTH, [`${ROUTER}.middlewares`]: 'm,login@file' }, [], GATE],
    [
      {
        ...AUTH,
        [`${ROUTER}.middlewares`]: 'm,n',
        ...defining({ 'n.basicauth.users': `b${LOGIN}` }),
      },
      [],
      GATE,
    ],
    [{ ...AUTH, ...OTHER }, []],
    [
      {
        ...AUTH,
        ...OTHER,
        'traefik.http.routers.b.middlewares': 'n',
        ...defining({ 'n.redirectscheme.scheme': 'https' }),
      },
      ['a.com'],
      GATE,
    ],
    [
      {
        ...AUTH,
        [`${ROUTER}.middlewares`]: 'all',
        ...defining({
          'all.chain.middlewares': 'm,n,all',
          'n.ipallowlist.sourcerange': '10.0.0.0/8, ::1',
        }),
      },
      ['a.com'],
      { ...GATE, allowFrom: ['10.0.0.0/8', '::1'] },
    ],
    [{ ...HOST, 'traefik.enable': 'False' }, []],
    [{ ...HOST, ...using('plugin.new.key', 'a') }, []],
    [{ ...HOST, [`${ROUTER}.middlewares`]: 'login@file' }, []],
    [{ ...HOST, [`${ROUTER}.entrypoints`]: 'vpn' }, []],
    [{ ...HOST, 'traefik.enable': 'false' }, []],
    [{ [`${ROUTER}.rule`]: 'Host(`a.com`) && ClientIP(`10.0.0.0/8`)' }, []],
    [{ [`${ROUTER}.rule`]: 'Host(`a.com`) && !PathPrefix(`/admin`)' }, []],
    [{ caddy: 'a.com', 'caddy.reverse_proxy': '{{upstreams 80}}' }, ['a.com']],
    [{ caddy: 'a.com', 'caddy.basicauth.bob': 'b' }, []],
  ])('exposes only the hosts that the labels %j safely allow', (labels, hosts, edge) => {
    const { app } = one({ image: 'a', labels });
    expect([app.hosts, app.edge]).toEqual([hosts, edge]);
  });

  it.each([
    [[], ['a.com']],
    [['./users:/etc/nginx/htpasswd:ro'], []],
  ])('omits the proxy service, but takes its mounts %j into account', (volumes, hosts) => {
    const services = {
      proxy: { image: 'nginxproxy/nginx-proxy', volumes },
      a: { image: 'a', environment: { VIRTUAL_HOST: 'a.com', VIRTUAL_PORT: '3000' } },
    };
    const { apps } = converted(JSON.stringify({ services }));
    expect(apps).toEqual({ a: expect.objectContaining({ hosts, port: 3_000 }) });
  });

  const OPT_IN = ['--providers.docker.exposedByDefault=false'];
  it.each([
    [{ ports: ['80:80', '0.0.0.0:443:443', '[::]:443:443', '127.0.0.1:8080:8080'] }, {}, ['a.com']],
    [{ ports: ['100.64.0.1:443:443'] }, {}, []],
    [{ ports: [{ host_ip: '::1', published: '443', target: '443' }] }, {}, []],
    [{ command: ['--entrypoints.web.http.tls.options=mutual@file'] }, {}, []],
    [{ command: OPT_IN }, {}, []],
    [{ environment: { TRAEFIK_PROVIDERS_DOCKER_EXPOSEDBYDEFAULT: 'false' } }, {}, []],
    [{ command: '--providers.docker.exposedByDefault=${ALL}' }, {}, []],
    [{ environment: { TRAEFIK_PROVIDERS_DOCKER_EXPOSEDBYDEFAULT: '${ALL}' } }, {}, []],
    [{ command: OPT_IN }, { 'traefik.enable': 'true' }, ['a.com']],
  ])('publishes no host that Traefik with %j kept private', (proxy, labels, hosts) => {
    const services = {
      proxy: { image: 'traefik:v3', ...proxy },
      a: { image: 'a', labels: { ...HOST, ...labels } },
    };
    expect(converted(JSON.stringify({ services }), {}, { ALL: 'false' }).apps.a.hosts).toEqual(
      hosts,
    );
  });

  it('lets services that write to one volume share their data, but not their sources', () => {
    const { apps } = converted(`services:
      web: { volumes: ["media:/media", "/etc/localtime:/etc/localtime", "/cache"] }
      backup: { volumes: ["dumps:/dumps"] }
      worker: { volumes: ["dumps:/out", { source: media, target: /in, read_only: true }] }
      db: { volumes: ["db:/db", "/etc/localtime:/etc/localtime", "/cache"] }
      site: { build: site, volumes: ["./site:/app", "/app/node_modules"] }`);
    const [web, backup, worker, db] = Object.values(apps).map(({ dataName }) => dataName);
    expect([typeof web, backup, worker, db]).toEqual(['string', web, web, undefined]);
    expect(apps.site.data).toBeUndefined();
  });

  it.each([
    ['services: [', 'line 1'],
    ['name: shop', 'services: '],
    ['services: { a_b: {}, a-b: {} }', /a_b.*a-b/],
    ['services: { a: { extends: a } }', 'circular'],
    ['include: [absent.yaml]', 'absent.yaml'],
    ['services: { a: { image: "${TAG:?}" } }', 'TAG'],
    ['services: { a: { image: "${" } }', 'services.a.image'],
    [`services: { a: { command: "a 'b" } }`, 'services.a.command'],
    ['services: { a: { ports: a } }', 'services.a.ports'],
  ])('refuses %s', (text, message) => {
    expect(() => draftProject(text, 'compose.yaml', {})).toThrow(
      errorWith('MESH_ERR_CLI_PROJECT_INVALID', message),
    );
  });
});

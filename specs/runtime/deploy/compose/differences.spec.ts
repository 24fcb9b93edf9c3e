import { describe, expect, it } from 'vitest';
import { parseFinishedProject } from '../../../../runtime/deploy/project-values.ts';
import { converted, one } from '../../../support/apps/converted.ts';
import { errorWith } from '../../../support/thrown-code.ts';

// https://github.com/compose-spec/compose-spec/blob/main/13-merge.md
describe('an override file', () => {
  const BASE = `services:
    web: { build: web, command: [a, b], environment: { A: base, B: base }, expose: [80], cap_add: [NET_ADMIN] }
    db: { image: postgres, volumes: ["./a.conf:/a.conf:ro", "db:/db"], configs: [{ source: a, target: /c }] }
configs: { a: { file: a }, b: { file: b } }`;

  it.each([
    ['web: { environment: [B=own, C=own] }', { web: { env: { A: 'base', B: 'own', C: 'own' } } }],
    ['web: { command: [c] }', { web: { command: 'c' } }],
    [
      'web: { build: { target: dev }, environment: }',
      { web: { source: './web', env: { A: 'base' } } },
    ],
    [
      'db: { volumes: ["./b.conf:/a.conf:ro", "/more"] }',
      { db: { files: { '/a.conf': './b.conf' }, volumes: ['/db', '/more'] } },
    ],
    ['db: { configs: [{ source: b, target: /c }] }', { db: { files: { '/c': './b' } } }],
    ['db: { volumes: !override ["/more"] }', { db: { volumes: ['/more'] } }],
    ['web: { build: !reset null, image: web }', { web: { source: 'docker://web' } }],
    ['kv: { image: redis }', { web: {}, db: {}, kv: { type: 'tcp' } }],
  ])('with %s is merged', (services, apps) => {
    const files = { 'compose.override.yaml': `services: { ${services} }` };
    expect(converted(BASE, files).apps).toMatchObject(apps);
  });

  it('removes what has the tag !reset, also through an alias', () => {
    const override = `x-less: &less
  cap_add: !reset []
  environment:
    A: !reset
services:
  web: { <<: *less }
  db: !reset`;
    const { apps, unconverted } = converted(BASE, { 'compose.override.yaml': override });
    expect([Object.keys(apps), apps.web.env, unconverted]).toEqual([['web'], { B: 'base' }, '']);
  });

  it('is not dropped silently for an included service', () => {
    const files = { 'a.yaml': BASE, 'compose.override.yaml': 'services: { db: { user: a } }' };
    expect(converted('include: [a.yaml]', files).unconverted).toContain('included service db');
  });

  const setting = (value) => `services: { web: { environment: { A: ${value} } } }`;
  it.each([
    [{ 'docker-compose.override.yml': setting('own') }, 'own'],
    [{ 'compose.override.yml': setting('own'), 'compose.override.yaml': setting('other') }, 'own'],
    [{ 'compose.override.yaml': '# Nothing yet.' }, 'base'],
    [
      {
        '.env': 'COMPOSE_FILE=compose.yaml:live.yaml',
        'live.yaml': setting('own'),
        'compose.override.yaml': setting('other'),
      },
      'own',
    ],
  ])('is chosen among %j as by Compose', (files, value) => {
    expect(converted(BASE, files).apps.web.env.A).toBe(value);
  });
});

describe('a draft', () => {
  const FILES = { 'site/index.html': '', 'data/rows': '', 'a.conf': '' };

  it.each([
    [{ network_mode: 'none' }, 'network_mode'],
    [{ cap_drop: ['ALL'] }, 'cap_drop'],
    [{ privileged: 'true' }, 'privileged'],
    [{ volumes_from: ['b'] }, 'volumes_from'],
    [{ future: 'a' }, 'future'],
    [{ build: 'site', read_only: 'true' }, 'read_only'],
    [{ read_only: 'true', tmpfs: '/cache' }, 'read_only'],
    [{ volumes: [{ source: 'a', target: '/a', volume: { subpath: 'b' } }] }, 'subpath'],
    [{ volumes: ['a:/a:ro'] }, '/a'],
    [{ volumes: ['./data:/data'] }, './data'],
    [{ volumes: ['./site:/var/www'] }, '/var/www'],
    [{ volumes: ['/var/run/docker.sock:/a.sock'] }, 'docker.sock'],
    [{ build: 'site', volumes: ['uploads:/uploads'] }, 'MESH_DATA_DIR'],
    [{ build: 'site', volumes: ['./a.conf:/a.conf'] }, './a.conf'],
    [{ configs: ['inline'] }, 'configs.inline'],
    [{ env_file: 'absent.env' }, 'absent.env'],
    [{ ports: ['53:53/udp'] }, '53/udp'],
    [{ labels: { caddy: 'a.com', 'caddy.basicauth.bob': 'b' } }, 'caddy.basicauth.bob'],
  ])('of %j is refused until its key unconverted is deleted', (service, word) => {
    const { text, unconverted } = one({ image: 'a', ...service }, FILES);
    expect(unconverted).toContain(word);
    expect(() => parseFinishedProject(text, '')).toThrow(
      errorWith('MESH_ERR_CLI_PROJECT_INVALID', word),
    );
    expect(parseFinishedProject(text.replace(/^unconverted = .*/m, ''), '').size).toBe(1);
  });

  it.each([
    ['services: { a: { image: a, volumes: [v:/a] }, b: { image: b, volumes: [v:/b] } }', 'share v'],
    ['services: { a: { image: a } }\nvolumes: { v: { external: true } }', 'volumes.v.external'],
    ['services: { a: { image: a } }\nnetworks: { n: { internal: true } }', 'networks.n.internal'],
  ])('of %s has an unconverted entry', (compose, word) => {
    expect(converted(compose).unconverted).toContain(word);
  });

  it('of an ordinary project can be applied as it is', () => {
    const compose = `services:
      web:
        build: { context: site, dockerfile: Dockerfile.live, args: [A=b] }
        working_dir: /app
        restart: on-failure
        ports: ["80:80"]
        volumes: ["./site:/app", "modules:/app/node_modules"]
        environment: { PORT: 80, TEMPLATE: "$\${NAME}" }
        logging: { driver: json-file }
        networks: [back]
      db:
        image: postgres
        read_only: true
        privileged: false
        tmpfs: [/tmp]
        healthcheck: { test: a, timeout: 1s }
        volumes: ["db:/db", "./new:/data", "./a.conf:/a.conf", "/etc/localtime:/etc/localtime:ro"]
volumes: { db: { driver: local }, modules: }
networks: { back: { driver: bridge } }`;
    const project = parseFinishedProject(converted(compose, FILES).text, '');
    expect(project.get('db').security).toEqual({ read_only_fs: true });
    expect(project.get('web').env).toEqual({ TEMPLATE: '$${NAME}' });
  });
});

import { expect, it } from 'vitest';
import { parseProject, serializeProject } from '../../../../runtime/deploy/apps-file.ts';
import { draftProject } from '../../../../runtime/deploy/compose-file.ts';
import { put, scratch } from '../../../support/scratch.ts';

function appOf(a, others = {}) {
  using folder = scratch();
  put(folder.path, { 'database/package.json': '{}', 'data/rows': '' });
  const draft = draftProject(
    JSON.stringify({ services: { a, ...others } }),
    folder.file('compose.yaml'),
    {},
  );
  return parseProject(serializeProject(draft), '').get('a');
}

it.each([
  ['/etc', false],
  ['/usr/x', false],
  ['/etcd', true],
  ['/library/x', true],
])('draftProject turns the mount of %s into a volume: %s', (source, isVolume) => {
  const { volumes = [] } = appOf({ image: 'a', volumes: [`${source}:/x`] });
  expect(volumes).toEqual(isVolume ? ['/x'] : []);
});

it.each([
  ['./data', true],
  ['./database', false],
])(
  'draftProject treats %s next to the build directory ./database as data: %s',
  (source, isData) => {
    const app = appOf({ build: './database', volumes: [`${source}:/data`] });
    expect(JSON.stringify(app).includes('"data":true')).toBe(isData);
  },
);

it.each([
  ['gzip', ['a.example']],
  ['gz', []],
  ['gzip-auth', []],
])('draftProject looks up the middleware %s by its exact name', (middleware, hosts) => {
  const labels = {
    'traefik.http.routers.a.rule': 'Host(`a.example`)',
    'traefik.http.routers.a.middlewares': middleware,
    'traefik.http.middlewares.gzip.compress': 'true',
    'traefik.http.middlewares.gzip-auth.basicauth.users': 'x',
  };
  expect(appOf({ image: 'a', ports: ['80'], labels }).hosts).toEqual(hosts);
});

it('draftProject replaces only the whole host name of another service with its address', () => {
  const environment = { HOSTS: 'db:5432,db2:5432,my-db:5432' };
  const { env } = appOf({ build: './database', environment }, { db: { image: 'postgres' } });
  expect(env.HOSTS).toBe('{address:db},db2:5432,my-db:5432');
});

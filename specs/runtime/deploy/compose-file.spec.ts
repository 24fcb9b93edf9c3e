import { describe, expect, it } from 'vitest';
import { parseProject, projectText } from '../../../runtime/deploy/apps-file.ts';
import { draftOf } from '../../../runtime/deploy/compose-file.ts';
import { errorWith } from '../../support/thrown-code.ts';

const COMPOSE = `
x-app: &app
  build: { context: ./shop }
  depends_on: { main_db: { condition: service_healthy } }
services:
  web:
    <<: *app
    labels: ["traefik.http.routers.web.rule=Host(\`shop.example.com\`)"]
    deploy: { replicas: 2 }
    environment: { API: 1.10, PORT: 80, OUTSIDE: ~, DB_URL: "postgres://a:swordfish@main_db/a" }
  mails:
    <<: *app
    command: [node, mails.js, two words]
    cap_add: [NET_ADMIN]
  main_db:
    image: postgres:17
    environment: [POSTGRES_PASSWORD=swordfish, OPTIONS=a=b]
    volumes: ["db:/var/lib/postgresql/data"]
`;

describe('draftOf', () => {
  it('gives a project without values of secrets, and says what is left to do', () => {
    const text = projectText(draftOf(COMPOSE, 'compose.yaml'));
    expect(Object.fromEntries(parseProject(text, ''))).toMatchObject({
      web: {
        source: './shop',
        after: ['main-db'],
        hosts: ['shop.example.com'],
        instances: { min: 2 },
        env: { API: '1.10' },
        secrets: ['OUTSIDE', 'DB_URL'],
      },
      mails: { type: 'worker', command: "node mails.js 'two words'" },
      'main-db': { type: 'tcp', data: true, env: { OPTIONS: 'a=b' } },
    });
    expect(text).not.toContain('swordfish');
    for (const note of ['cap_add', 'postgres:17', 'DB_URL refers to main_db', 'variable PORT'])
      expect(text).toContain(note);
  });

  it('lets services that write to one volume share their data', () => {
    const text = `services:
      web: { volumes: ["media:/media", "/etc/localtime:/etc/localtime", "/cache"] }
      backup: { volumes: ["dumps:/dumps"] }
      worker: { volumes: ["dumps:/out", { source: media, target: /in, read_only: true }] }
      db: { volumes: ["db:/db", "/etc/localtime:/etc/localtime", "/cache"] }`;
    const [web, backup, worker, db] = draftOf(text, '').map(({ fields }) => fields.dataName);
    expect([typeof web, backup, worker, db]).toEqual(['string', web, web, undefined]);
  });

  it.each([
    ['services: [', 'line 1'],
    ['name: shop', 'services: '],
    ['services: { a_b: {}, a-b: {} }', /a_b.*a-b/],
  ])('refuses %s', (text, message) => {
    expect(() => draftOf(text, 'compose.yaml')).toThrow(
      errorWith('MESH_ERR_CLI_PROJECT_INVALID', message),
    );
  });
});

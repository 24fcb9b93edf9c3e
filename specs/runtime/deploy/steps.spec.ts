import { describe, expect, it } from 'vitest';
import { parseProject } from '../../../runtime/deploy/apps-file.ts';
import { stepsOf } from '../../../runtime/deploy/steps.ts';
import { errorWith } from '../../support/thrown-code.ts';

const manifest = (files, more = {}) => ({
  name: 'shop',
  version: '1.0.0',
  runtime: { env: {} },
  integrity: { binary_sha256: files },
  ...more,
});
const hosts = [{ host: 'x.example', path: '/' }];
const MESH = {
  plans: new Map([['shop', { digest: 'one', min: 1, max: 1, intent: 'run', hosts }]]),
  settings: new Map([['shop', { env: { A: '1' }, secrets: ['KEY'] }]]),
  manifests: new Map([
    ['one', manifest('a')],
    ['again', manifest('a', { integrity: { binary_sha256: 'a', public_key: 'other' } })],
    ['two', manifest('b', { version: '2.0.0', data: true })],
    ['job', manifest('a', { schedule: 'often' })],
  ]),
};
const steps = (...apps) => stepsOf(parseProject(`[apps]\n${apps.join('\n')}`, ''), MESH);

describe('stepsOf', () => {
  it('plans no change if the same files were packed with another key', () => {
    expect(steps('shop = { source = "again", hosts = ["x.example"], env.A = 1 }')).toMatchObject([
      { changes: [], request: { digest: 'one' } },
    ]);
  });

  it('lists each change without printing the values of variables', () => {
    const [{ changes }] = steps('shop = { source = "two", instances = 2, env.B = "x" }');
    expect(changes.join(', ')).toBe(
      'change files, version 1.0.0 → 2.0.0, change data, instances 1 → 2, remove host x.example, add variable B, remove variable A',
    );
  });

  it('orders an app after its dependencies, and after the app whose host it takes over', () => {
    const all = steps(
      'web = { source = "w", after = ["db"], hosts = ["x.example"] }',
      'shop.source = "one"',
      'db.source = "d"',
    );
    expect(all.map(({ app }) => app)).toEqual(['db', 'shop', 'web']);
  });

  it.each([
    ['shop = { source = "one", secrets = ["KEY", "B"] }', /^(?!.*KEY).*mesh secret set shop B/],
    ['shop = { source = "one", env.KEY = "x" }', 'mesh env rm shop KEY'],
    ['web = { source = "w", hosts = ["x.example"] }', /web.*x\.example.*shop/],
    ['web.source = "one"', /package.*web.*shop/],
    ['shop.source = "job"', /schedule.*shop/],
  ])('refuses %s', (app, message) => {
    expect(() => steps(app)).toThrow(errorWith('MESH_ERR_CLI_PROJECT_INVALID', message));
  });
});

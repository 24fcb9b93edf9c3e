import { describe, expect, it } from 'vitest';
import type { Invocation } from '../../../../../runtime/cli/command.ts';
import { hostsOf } from '../../../../../runtime/cli/commands/app/run.ts';
import { errorWith } from '../../../../support/thrown-code.ts';

const claimed = (host: string, path?: string) =>
  hostsOf({ options: { host, path } } as unknown as Invocation);

describe('hostsOf', () => {
  it.each([
    ['Shop.Example.com.', undefined, [{ host: 'shop.example.com', path: '/' }]],
    [
      'a.test,*.b.test',
      'api/',
      [
        { host: 'a.test', path: '/api' },
        { host: '*.b.test', path: '/api' },
      ],
    ],
    ['*.münchen.test', '/.well-known', [{ host: '*.xn--mnchen-3ya.test', path: '/.well-known' }]],
    ['a.test,A.test.', undefined, [{ host: 'a.test', path: '/' }]],
    ['ui=http://a.test', undefined, [{ port: 'ui', scheme: 'http', host: 'a.test', path: '/' }]],
    ['none', undefined, []],
  ])('accepts --host %s --path %s', async (host, path, claims) => {
    expect(await claimed(host, path)).toEqual(claims);
  });

  it.each([
    ['ftp://a.test', '/', '--host "ftp://a.test"'],
    ['a.test:80', '/', '--host "a.test:80"'],
    ['a.test/api', undefined, '--host "a.test/api"'],
    ['a.test?b', undefined, '--host "a.test?b"'],
    ['10.0.0.1', '/', '--host "10.0.0.1"'],
    ['shop.localhost', '/', /--host "shop.localhost".* localhost/],
    ['a.test', '/a/../b', '--path "/a/../b"'],
    ['a.test', '/a b', '--path "/a b"'],
  ])('refuses --host %s --path %s', async (host, path, message) => {
    await expect(claimed(host, path)).rejects.toThrow(errorWith('MESH_ERR_CLI_USAGE', message));
  });
});

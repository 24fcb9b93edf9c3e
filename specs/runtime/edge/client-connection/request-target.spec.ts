import { describe, expect, it } from 'vitest';
import { leadsAboveRoot } from '../../../../runtime/edge/wire/request-head.ts';

describe('leadsAboveRoot', () => {
  it.each([
    ['literal', ['/..', '/../', '/../../x', '/a/../..', '/./../x', '//../x', '/a//../../x']],
    ['encoded', ['/%2e%2e/x', '/.%2e/x', '/%2E./x', '/..%2fx', '/x/..%2f..%2fy', '/a%2f../..']],
    ['encoded again', ['/%252e%252e/x', '/%25252e%25252e/', '/%2525252525252525']],
    ['with a backslash', ['/..\\x', '/..%5cx', '/a%5c..%5c..%5cx']],
    ['in overlong UTF-8', ['/%c0%ae%c0%ae/x', '/..%c0%af', '/%e0%80%ae%e0%80%ae/x']],
    [
      'in wide characters',
      ['/%ef%bc%8e%ef%bc%8e/x', '/%e2%80%a5/x', '/%uff0e%uff0e/', '/%u002e./'],
    ],
    [
      'with what readers drop',
      ['/..;/x', '/..;a=b/x', '/..%00/x', '/.%09./x', '/..%3f', '/..%23/x'],
    ],
  ])('detects path traversal that is %s', (_, paths) => {
    expect(paths.filter((path) => !leadsAboveRoot(path))).toEqual([]);
  });

  it('accepts paths that stay below the root', () => {
    const paths = ['/', '/a/../b', '/a/b/../../c', '/a..b/', '/...', '/..a/', '/v1..v2', '/a%20b'];
    const odd = ['/x?f=../../y', '/%2', '/100%', '/100%25', '/caf%c3%a9/..', '/%e2%80%a6/', '/%ff'];
    expect([...paths, ...odd].filter(leadsAboveRoot)).toEqual([]);
  });
});

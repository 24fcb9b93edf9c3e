import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { escapeValue } from '../../../../runtime/mesh/migration/escape-value.ts';
import { withAddresses } from '../../../../runtime/workload/services.fs.ts';

const services = ['db', 'my-cache'];
const ADDRESSES = { MESH_SERVICE_DB: 'db:1', MESH_SERVICE_MY_CACHE: 'cache:2' };
const PIECES = ['$', '{', '}', 'x', '_', '%:*', '{address:', 'MESH_SERVICE_'];
const NAMES = ['db', 'my-cache', 'gone'].flatMap((name) => {
  const variable = `MESH_SERVICE_${name.toUpperCase().replace('-', '_')}`;
  return [`{address:${name}}`, `$${variable}`, `\${${variable}}`];
});
const values = fc.string({ unit: fc.constantFrom(...PIECES, ...PIECES, ...NAMES), maxLength: 8 });

const today = (value, isFile, release) =>
  withAddresses(
    escapeValue(value, isFile, { release, services }),
    ADDRESSES,
    isFile ? 'file' : 'variable',
  );

/** What an app of 0.3.0 got. */
const by030 = (value, isFile) =>
  value.replaceAll(
    /\{address:([a-z0-9-]+)\}|\$\{(MESH_SERVICE_\w+)\}|\$(MESH_SERVICE_\w+)/g,
    (text, app, braced, plain) => {
      if (app) return ADDRESSES[`MESH_SERVICE_${app.toUpperCase().replaceAll('-', '_')}`] ?? text;
      return isFile ? text : (ADDRESSES[braced ?? plain] ?? text);
    },
  );

describe('escapeValue', () => {
  const check = (predicate) =>
    fc.assert(fc.property(values, fc.boolean(), predicate), { numRuns: 3_000 });

  it('keeps a value of 0.2.0 literal', async () => {
    await check((value, isFile) => {
      expect(today(value, isFile, '0.2.0')).toBe(value);
    });
  });

  it('keeps the addresses and the text of a value of 0.3.0', async () => {
    await check((value, isFile) => {
      fc.pre(!(isFile && /\{\{address:(db|my-cache)\}\}/.test(value)));
      expect(today(value, isFile, '0.3.0')).toBe(by030(value, isFile));
    });
  });

  it('keeps an address in braces as text in a secret file of 0.3.0', () => {
    expect(today('{{address:db}} {address:db}', true, '0.3.0')).toBe('{{address:db}} db:1');
  });

  it('leaves an ordinary reference of 0.3.0 as it was written', () => {
    const value = 'tcp://{address:db},${MESH_SERVICE_DB},$MESH_SERVICE_GONE';
    expect(escapeValue(value, false, { release: '0.3.0', services })).toBe(value);
  });
});

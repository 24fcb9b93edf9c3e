import { gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { notASpore, describeFile } from '../../../../runtime/workload/spore/file-kind.ts';

/** The start of a zip archive whose first entry has that name and four stored bytes. */
function zip(name: string, rest = ''): Buffer {
  const header = Buffer.alloc(30);
  header.write('PK\u0003\u0004', 'latin1');
  header.writeUInt32LE(4, 18);
  return Buffer.concat([header, Buffer.from(`${name}1234${rest}`)]);
}

const tar = Buffer.alloc(512);
tar.write('ustar', 257);
const PACK = '; `mesh build` packs it.';
const UNPACK = '; unpack it, then pack the program with `mesh build`.';

describe('notASpore', () => {
  it.each([
    ['hello.mjs', 'import "node:http";', `a script${PACK}`],
    ['serve', '#!/usr/bin/env python3\n', `a script${PACK}`],
    ['serve', Buffer.from('\u007FELF\u0002\u0001\0\0', 'latin1'), `an executable${PACK}`],
    ['app.jar', zip('META-INF/MANIFEST.MF'), `a Java archive (jar)${PACK}`],
    ['site.zip', zip('index.html'), `a zip archive${UNPACK}`],
    ['extension.zip', zip('manifest.json', `${'x'.repeat(30)}icon.png`), `a zip archive${UNPACK}`],
    ['app.tar', tar, `a tar archive${UNPACK}`],
    ['app.tgz', gzipSync('x'), `a gzip archive${UNPACK}`],
    ['empty', '', 'an empty file; `mesh build` creates a spore.'],
    ['notes', 'déjà vu', 'a text file; `mesh build` creates a spore.'],
    ['data.json', ' [1]', 'a JSON file; `mesh build` creates a spore.'],
    [
      'manifest.json',
      '{"name":"a","version":"1.0.0","runtime":{}}',
      'a manifest; `mesh build -m manifest.json BINARY` packs a program with it.',
    ],
    [
      'me.key',
      '-----BEGIN PRIVATE KEY-----\nMC4=',
      'a private key; `mesh build --key me.key` signs with it.',
    ],
    [
      'me.pub',
      '-----BEGIN PUBLIC KEY-----\nMC4=',
      'a public key; `mesh trust add me.pub` trusts it.',
    ],
    [
      'noise',
      Buffer.from([0, 1, 2, 255]),
      'a file of an unknown kind; `mesh build` creates a spore.',
    ],
  ])('identifies the file type of %s', (name, content, expected) => {
    const start = typeof content === 'string' ? Buffer.from(content) : content;
    expect(notASpore(`/some/where/${name}`, start)).toBe(`${name} is ${expected}`);
  });

  it('leaves a damaged spore to the container check', () => {
    const damaged = zip('manifest.json', `${'x'.repeat(30)}binary`);
    expect([notASpore('a.spore', damaged), describeFile('a.spore', damaged)]).toEqual([
      undefined,
      'a spore',
    ]);
  });

  it('recognizes text that is truncated inside a UTF-8 character', () => {
    expect(describeFile('notes', Buffer.from('naïve').subarray(0, 3))).toBe('a text file');
  });
});

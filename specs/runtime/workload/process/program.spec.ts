import { chmodSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { resolveProgram } from '../../../../runtime/workload/process/program.ts';
import { type Scratch } from '../../../support/scratch.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { errorWith } from '../../../support/thrown-code.ts';

const ELF_MACHINE_AT = 18;
const EM_SPARC = 2;

describe('resolveProgram', () => {
  const folder = scratchPerSpec();

  const write = (name: string, content: string | Buffer, mode = 0o755): string => {
    writeFileSync(folder.file(name), content);
    chmodSync(folder.file(name), mode);
    return folder.file(name);
  };
  const resolve = (command: string, path?: string): string =>
    resolveProgram({ instance: 'i-1', command, path, cwd: folder.path });

  it('resolves a path relative to the working directory', () => {
    const file = write('serve', '#!/bin/sh\n');
    expect(resolve('./serve')).toBe(file);
    expect(resolve(file)).toBe(file);
  });

  it('searches the given PATH in order', () => {
    mkdirSync(folder.file('a'));
    mkdirSync(folder.file('b'));
    write('a/serve', '#!/bin/sh\n', 0o644);
    const file = write('b/serve', '#!/bin/sh\n');
    const path = ['missing', 'a', 'b'].map((name) => join(folder.path, name)).join(':');
    expect(resolve('serve', path)).toBe(file);
  });

  it("searches a small default PATH, and never the runtime's PATH", () => {
    expect(resolve('sh')).toMatch(/^\/(?:usr\/)?bin\/sh$/);
    const code = 'MESH_ERR_PROCESS_PROGRAM_MISSING';
    expect(() => resolve('vitest')).toThrow(expect.objectContaining({ code }));
  });

  it('accepts a symlink, and returns the path of the link', () => {
    symlinkSync('/bin/sh', folder.file('shell'));
    expect(resolve('./shell')).toBe(folder.file('shell'));
  });

  it.each(['', './missing', 'a\0b', '/dev/null/x'])('reports %j as missing', (command) => {
    const code = 'MESH_ERR_PROCESS_PROGRAM_MISSING';
    expect(() => resolve(command)).toThrow(expect.objectContaining({ code }));
  });

  it.each([
    ['a folder', () => folder.path, 'regular file'],
    [
      'a file without execute permission',
      () => write('a', '#!/bin/sh\n', 0o644),
      'is not executable',
    ],
    ['plain text', () => write('b', 'echo hello\n'), 'ELF'],
    ['an empty file', () => write('c', ''), 'ELF'],
    ['a missing interpreter', () => write('d', '#!/missing/sh -e\n'), '"/missing/sh"'],
    ['an interpreter without permission', () => write('e', '#! /etc/passwd\n'), '"/etc/passwd"'],
    ['an empty shebang', () => write('f', '#!\n'), 'without an interpreter'],
    ['a binary for another architecture', () => write('g', elfFor(EM_SPARC)), '(2)'],
    ['a link to itself', () => looping(folder), 'ELOOP'],
  ])('refuses %s', (_, make, message) => {
    expect(() => resolve(make())).toThrow(errorWith('MESH_ERR_PROCESS_NOT_EXECUTABLE', message));
  });
});

function elfFor(machine: number): Buffer {
  const program = readFileSync('/bin/true');
  program.writeUInt16LE(machine, ELF_MACHINE_AT);
  return program;
}

function looping(folder: Scratch): string {
  symlinkSync('loop', folder.file('loop'));
  return folder.file('loop');
}

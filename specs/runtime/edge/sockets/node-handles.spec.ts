import { execa } from 'execa';
import { describe, expect, it } from 'vitest';

const SERVES = `
const { getAt, startEdgeFor } = await import('${new URL('../edge-world.ts', import.meta.url)}');
const warn = (_, message) => console.log(message);
await using world = await startEdgeFor((_, response) => response.end('served'), {}, {}, { warn });
console.log((await world.ask(getAt('a', '/app/'))).slice(-6));
`;
const WITHOUT_METHODS = `process.noDeprecation = true; const { binding } = process;
process.binding = (name) => ({ ...binding(name), TCP: class {} })`;

describe('the edge on a Node version', { tags: ['slow'] }, () => {
  it.each([
    ['that deprecates process.binding', '', /^served$/],
    [
      'without process.binding',
      'delete process.binding',
      /has no binding\.TCP\..*node:net.*\nserved$/,
    ],
    ['with different TCP handles', WITHOUT_METHODS, /has no TCP\.onread\..*\nserved$/],
  ])('%s still serves, and warns only about missing features', async (_, change, expected) => {
    const flags = ['--pending-deprecation', '--input-type=module', '--eval'];
    const { stdout, stderr } = await execa(process.execPath, [...flags, change + SERVES]);
    expect(stdout).toMatch(expected);
    expect(stderr).toBe('');
  });
});

import { describe, expect, it } from 'vitest';
import { stopWaves } from '../../../../runtime/mesh/apps/stop-order.ts';

/** Each app is written as `NAME TYPE DEPENDENCY…`. */
const wavesOf = (apps: readonly string[]): string[] =>
  stopWaves(
    apps.map((line) => line.split(' ')).map(([app, type, ...after]) => ({ app, type, after })),
  ).map((wave) => wave.map(({ app }) => app).join(' '));

describe('stopWaves', () => {
  it.each([
    [
      ['db tcp', 'shop web', 'blog web', 'mail worker'],
      ['mail', 'shop blog', 'db'],
    ],
    [
      ['db tcp', 'pool tcp db', 'api web pool', 'shop web api'],
      ['shop', 'api', 'pool', 'db'],
    ],
    [
      ['auth web', 'broker tcp auth gone'],
      ['broker', 'auth'],
    ],
    [
      ['a web b db', 'b web a', 'db tcp'],
      ['a b', 'db'],
    ],
    [[], []],
  ])('stops %j in the waves %j', (apps, waves) => {
    expect(wavesOf(apps)).toEqual(waves);
  });
});

import { parseEnv } from 'node:util';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { startOrder } from '../../../../runtime/deploy/apps-file.ts';
import { parseEnvFile } from '../../../../runtime/deploy/env-file.ts';
import { plainJson } from '../../../../runtime/system/saved-text.ts';
import { parseYaml } from '../../../../runtime/system/yaml-text.ts';
import { readProcfile } from '../../../../runtime/workload/procfile.ts';
import { put, scratch } from '../../../support/scratch.ts';

const RUNS = { seed: 1, numRuns: 200 };
const textOf = (units: string, minLength = 0) =>
  fc.string({ unit: fc.constantFrom(...Array.from(units)), minLength });
const ANY = textOf('aA_ \n\t#=:$"\'`\\{}-é');
const variables = (value: fc.Arbitrary<string>) =>
  fc.dictionary(textOf('ABC_', 1), value, { noNullPrototype: true });
const fileOf = (all: object, line: (name: string, value: string) => string): string =>
  Object.entries(all)
    .map(([name, value]) => line(name, value))
    .join('\n');

describe('parseEnvFile', () => {
  it('reads back any value in double quotes', async () => {
    const readsBack = fc.property(variables(ANY), (all) => {
      const text = fileOf(all, (name, value) => `${name}="${value.replaceAll(/["\\$]/g, '\\$&')}"`);
      expect(parseEnvFile(text, '.env').variables).toEqual(all);
    });
    await fc.assert(readsBack, RUNS);
  });

  it("agrees with Node's parser on values without expansion", async () => {
    const value = fc.oneof(
      textOf('ab=:/ ', 1).filter((one) => one.trim() !== ''),
      textOf('a #\n"').map((one) => `'${one}'`),
    );
    const agrees = fc.property(variables(value), (all) => {
      const text = fileOf(all, (name, one) => `export ${name}=${one} # comment`);
      expect(parseEnvFile(text, '.env').variables).toEqual({ ...parseEnv(text) });
    });
    await fc.assert(agrees, RUNS);
  });

  it('throws only MESH_ERR_CLI_INPUT', async () => {
    const isCoded = fc.property(ANY, ANY, (one, other) => {
      try {
        return Boolean(parseEnvFile(`A=${one}\nB=${other}`, '.env'));
      } catch (error) {
        return error.code === 'MESH_ERR_CLI_INPUT';
      }
    });
    await fc.assert(isCoded, RUNS);
  });
});

describe('readProcfile', () => {
  it('reads back every command, with any spacing and line ending', async () => {
    using folder = scratch();
    const commands = variables(textOf('a :#$"&').map((one) => `a${one}b`));
    const ends = fc.constantFrom('\n', '\r\n', '\r');
    const readsBack = fc.property(commands, textOf(' \t'), ends, (all, gap, end) => {
      const text = fileOf(
        all,
        (name, command) => `# a: b\n${['', name, ':', command, ''].join(gap)}`,
      );
      put(folder.path, { Procfile: text.replaceAll('\n', end) });
      expect([...readProcfile(folder.path).processes]).toEqual(Object.entries(all));
    });
    await fc.assert(readsBack, RUNS);
  });
});

describe('plainJson', () => {
  it('removes comments and trailing commas, and nothing else', async () => {
    const keeps = fc.property(fc.array(textOf('/*",]\\\n a')), (items) => {
      const text = `[${items.map((one) => `/* " */${JSON.stringify(one)}, // "\n`).join('')}]`;
      expect(JSON.parse(plainJson(text))).toEqual(items);
      expect(plainJson(text)).toHaveLength(text.length);
    });
    await fc.assert(keeps, RUNS);
  });
});

describe('parseYaml', () => {
  it("agrees with the library's own handling of aliases and merge keys", async () => {
    const agrees = fc.property(variables(ANY), fc.jsonValue({ maxDepth: 2 }), (shared, other) => {
      const text = stringify({ a: shared, b: [shared, other], c: { '<<': shared, A: 1 } });
      expect(parseYaml(text, { merge: true })).toEqual(parse(text, { merge: true }));
    });
    await fc.assert(agrees, RUNS);
  });

  it('ignores a separator at the end, and refuses a second document', () => {
    expect(parseYaml('---\r\na: 1\r\n---\r\n')).toEqual({ a: 1 });
    expect(() => parseYaml('a: 1\n---\nb: 2')).toThrow('another starts at line 2');
  });

  it.each(['a: 1\na: 2', 'a: *b', 'a: &a [*a]', 'a: ['])('refuses %j', (text) => {
    expect(() => parseYaml(text)).toThrow(expect.objectContaining({ name: 'YAMLParseError' }));
  });
});

describe('startOrder', () => {
  it('orders each app after its dependencies', async () => {
    const isOrdered = fc.property(fc.array(fc.array(fc.nat())), (lists) => {
      const waits = lists.map((list, at) => [
        `${at}`,
        at === 0 ? [] : list.map((one) => `${one % at}`),
      ]);
      const order = startOrder(new Map(waits.toReversed()), '');
      expect(order).toHaveLength(lists.length);
      for (const [app, others] of waits)
        expect(order.slice(0, order.indexOf(app))).toEqual(expect.arrayContaining(others));
    });
    await fc.assert(isOrdered, RUNS);
  });
});

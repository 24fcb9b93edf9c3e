/** Exports with awkward names, read by Mermaid itself and by Chromium's XML parser. */
import { createRequire } from 'node:module';
import type { Page } from 'playwright-core';
import { beforeAll, describe, expect, it } from 'vitest';
import { createMachine, initialTransition, stateIn, transition } from 'xstate';
import { MACHINES } from '../../runtime/built-in-machines/catalog.ts';
import { detailedChartOf } from '../../runtime/library/charts/action-text.ts';
import { chartOf } from '../../runtime/library/charts/chart.ts';
import { sequenceDiagramOf } from '../../runtime/library/testing/explore/counterexample.ts';
import { pictureOf } from '../../runtime/library/charts/layout/layout.ts';
import { mermaidOf } from '../../runtime/library/charts/mermaid.ts';
import { svgOf } from '../../runtime/library/charts/svg.ts';
import { pathMermaid } from '../../runtime/library/testing/model-paths.ts';
import { flowToMermaid } from '../../runtime/library/inspector/ui/flows/flow-diagram.ts';
import { openPage } from '../support/browser.ts';
import { chartFamilies } from '../support/chart-pairs.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';

const NAMES = [
  [
    'awaiting payment',
    'awaiting_payment',
    'in-review',
    'note',
    'Note',
    'state',
    'end',
    'as',
    'root',
    'root_',
  ],
  [
    'class',
    'classDef',
    'style',
    'click',
    'default',
    'scale',
    'accTitle',
    'toString',
    'root_start',
    '404',
  ],
  [
    'direction',
    'direction LR',
    'a: b',
    'a:::b',
    'say "hi"',
    "it's",
    'a;b#c',
    '%% x',
    '%%{init: {}}%%',
    '{x}',
  ],
  [
    '<b>x</b>',
    '<<fork>>',
    '[[choice]]',
    '[*]',
    'a --> b',
    '--',
    '__init__',
    '**b**',
    '`c`',
    'a &amp; b',
  ],
  [
    '支払い',
    '完了',
    '🙂',
    'two\nlines',
    'back\\slash',
    '$$x$$',
    '1. one',
    '- dash',
    'style a:#f00;',
    '[a](b)',
  ],
];
const plain = (name: string): string => name.replace('\n', ' ');

/** Each name is a state, an event, a guard and an action. One state is nested. */
const machineOf = (names: string[]) =>
  createMachine({
    id: `id: ${names.join(' ')}`,
    initial: names[0],
    states: Object.fromEntries(
      names.map((name, at) => [
        name,
        {
          id: `n${at}`,
          entry: name,
          on: { [name]: { target: `#n${(at + 1) % names.length}`, guard: name } },
          ...(at === 3 && { initial: name, states: { [name]: {} } }),
        },
      ]),
    ),
  });

describe('exports', needs('chromium'), () => {
  let page: Page;
  /** Renders a diagram, and returns its texts and the number of its boxes. */
  const render = (source: string) =>
    page.evaluate(async (text) => {
      document.body.innerHTML = (await globalThis.mermaid.render('diagram', text)).svg;
      const texts = [...document.querySelectorAll('p, text')].flatMap((one) =>
        (one.innerText ?? one.textContent).split('\n'),
      );
      return { texts, boxes: document.querySelectorAll('.statediagram-state').length };
    }, source);
  const parse = (source: string) =>
    page.evaluate(async (text) => (await globalThis.mermaid.parse(text)).diagramType, source);

  beforeAll(async () => {
    const opened = await openPage('about:blank');
    ({ page } = opened);
    await page.addScriptTag({
      path: createRequire(import.meta.url).resolve('@mermaid-js/tiny/dist/mermaid.tiny.js'),
    });
    return () => opened[Symbol.asyncDispose]();
  });

  it.each(NAMES.map((names) => [names]))(
    'Mermaid shows the names %j as they are',
    async (names) => {
      const machine = machineOf(names);
      const { texts, boxes } = await render(mermaidOf(chartOf(machine)));
      const titleOf = (name) => (name.includes('\n') ? JSON.stringify(name) : name);
      const wanted = names.flatMap((name) => [titleOf(name), `${plain(name)} [${plain(name)}]`]);
      expect(wanted.filter((text) => !texts.includes(text))).toEqual([]);
      // The root and the nested state count too.
      expect(boxes).toBe(names.length + 2);
    },
  );

  it('Mermaid shows the targetless transitions of compound states', async () => {
    const on = Object.fromEntries(NAMES.flat().map((name) => [name, {}]));
    const region = { on: { ping: {} }, initial: 'inner', states: { inner: {} } };
    const both = { type: 'parallel', on, states: { left: region, right: {} } };
    const machine = createMachine({ on: { mute: {} }, initial: 'both', states: { both } });
    const { texts } = await render(mermaidOf(chartOf(machine)));
    const wanted = ['ping', 'mute', ...NAMES.flat().map(plain)];
    expect(wanted.filter((text) => !texts.includes(text))).toEqual([]);
  });

  it('Mermaid reads the paths of tests, counterexamples and flows with those names', async () => {
    const names = NAMES.flat();
    const machine = machineOf(names).provide({
      guards: Object.fromEntries(names.map((name) => [name, () => true])),
    });
    const [start] = initialTransition(machine);
    let to = start;
    const steps = names.map((type) => ({
      from: to,
      event: { type },
      to: ([to] = transition(machine, to, { type }))[0],
    }));
    expect(await parse(pathMermaid(start, steps))).toMatch(/^state/);
    const moves = names.map((path) => ({
      move: { type: 'arrive', path, arrival: { json: JSON.stringify({ type: path }) } },
      remarks: [],
    }));
    expect(await parse(sequenceDiagramOf(moves, names.join(), false))).toBe('sequence');
    const participants = names.map((name) => ({ id: name, name, group: name }));
    const arrows = names.map((name, at) => ({ seq: at + 1, from: name, to: names[0], name }));
    expect(await parse(flowToMermaid({ title: names.join(), participants, steps: arrows }))).toBe(
      'sequence',
    );
  });

  it('Mermaid reads every built-in machine, and rejects a name that is not escaped', async () => {
    for (const { load } of Object.values(MACHINES))
      expect(await parse(mermaidOf(detailedChartOf(await load())))).toMatch(/^state/);
    await expect(parse('stateDiagram-v2\n  [*] --> in-review\n')).rejects.toThrow(/error on line/);
  });

  it('Mermaid reads a machine with each fact, and draws histories and reentry', async () => {
    const machines = [...chartFamilies(1)].flatMap(({ machines: all }) =>
      repetitions(all.slice(-1), all),
    );
    await page.evaluate(
      (sources) => Promise.all(sources.map((text) => globalThis.mermaid.parse(text))),
      machines.map((machine) => mermaidOf(detailedChartOf(machine))),
    );

    const a = { tags: 'busy', on: { go: { target: 'a', reenter: true, guard: stateIn('a') } } };
    const states = { a, near: { type: 'history' }, far: { history: 'deep', target: 'a' } };
    const { texts } = await render(
      mermaidOf(detailedChartOf(createMachine({ initial: 'a', states }))),
    );
    expect(texts).toEqual(
      expect.arrayContaining(['H near', 'H* far', 'default', '#busy', 'go (reenter) [stateIn(a)]']),
    );
  });

  it('the SVG is well-formed, even with control characters', async () => {
    const chart = chartOf(machineOf([...NAMES[3], 'bell\u0007', 'half\ud83d']));
    const keys = await page.evaluate(
      (text) => {
        const parsed = new DOMParser().parseFromString(text, 'image/svg+xml');
        return [...parsed.querySelectorAll('parsererror, .key')].map((one) => one.textContent);
      },
      svgOf(chart, pictureOf(chart)),
    );
    expect(keys).toEqual(expect.arrayContaining([...NAMES[3], '"bell\\u0007"', '"half\\ud83d"']));
  });
});

/** @module-tag slow */
import { createMachine, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { chartOf } from '../../../../runtime/library/charts/chart.ts';
import { jsonLayoutOf, pictureOf } from '../../../../runtime/library/charts/layout/layout.ts';
import { mermaidOf } from '../../../../runtime/library/charts/mermaid.ts';
import { svgOf } from '../../../../runtime/library/charts/svg.ts';
import { sampleMachine } from './sample-machine.ts';

const chart = chartOf(sampleMachine);

describe('mermaidOf', () => {
  it('draws nested, parallel, initial and final states with their actions', () => {
    expect(mermaidOf(chart)).toMatchInlineSnapshot(`
      "---
      title: sample
      ---
      stateDiagram-v2
        state "sample" as root_ {
          [*] --> idle
          state "idle" as idle
          idle : #35;quiet
          idle : entry / remember
          idle : exit / shout
          idle : after 250 ms / shout
          state "both" as both {
            state "left" as both__left {
              [*] --> both__left__a
              state "a" as both__left__a
              state "b" as both__left__b
              both__left__b --> [*]
            }
            --
            state "right" as both__right {
              [*] --> both__right__c
              state "c" as both__right__c
              state "past" as both__right__past
              both__right__past : (history)
            }
          }
          note right of both : invoke fetchIt
          state "ended" as ended
          ended --> [*]
        }
        note right of root_ : log.#60;all> / shout
        root_ --> ended : stop
        idle --> both : go #35;1 [and(isReady, not(isLate))]
        idle --> ended : go [else]
        idle --> ended : after 90 s
        idle --> ended : after computed
        both --> idle : done(both)
        both --> ended : done(fetchIt)
        both --> idle : error(fetchIt)
        both__left__a --> both__left__b : always
      "
    `);
  });

  it('lists the targetless transitions and the actions of a compound state in a note', () => {
    const on = { ping: { actions: 'pong' } };
    const outer = { entry: 'greet', on, initial: 'inner', states: { inner: {} } };
    const machine = createMachine({ on: { mute: {} }, initial: 'outer', states: { outer } });
    const text = mermaidOf(chartOf(machine));
    expect(text).toContain('note right of outer : entry / greet<br>ping / pong\n');
    expect(text).toContain('note right of root_ : mute\n');
  });

  it('escapes characters that would end a Mermaid statement', () => {
    const odd = setup({}).createMachine({ id: 'odd', on: { 'a;b#c': { actions: [] } } });
    expect(mermaidOf(chartOf(odd))).toContain('root_ : a#59;b#35;c');
  });
});

describe('svgOf', () => {
  it('escapes texts, and marks states and transitions with their ids', () => {
    const svg = svgOf(chart, pictureOf(chart));
    expect(svg).toContain('log.&lt;all&gt;');
    expect(svg).not.toContain('<all>');
    expect(svg).toContain('data-state="both.left.a"');
    expect(svg).toContain('data-transition="idle|go|0"');
    expect(svg).toContain('<title id="chart-title">State chart of sample</title>');
  });

  it('contains no scripts or external resources', () => {
    const svg = svgOf(chart, pictureOf(chart));
    expect(svg).not.toMatch(/<script|<foreignObject|@import|url\((?!#)|href=/);
  });
});

describe('jsonLayoutOf', () => {
  it('has an edge to every target and initial state, even if the picture has no arrow', () => {
    const machine = createMachine({
      initial: 'a',
      on: { down: '.a' },
      states: {
        a: { on: { self: 'a', none: {}, both: { target: ['b.left', 'b.right'] } } },
        b: { type: 'parallel', states: { left: { on: { up: '#(machine).b' } }, right: {} } },
      },
    });
    const { edges, boxes } = jsonLayoutOf(chartOf(machine));
    expect(edges.map(({ id, label }) => [id, label?.text])).toEqual([
      ['|initial', undefined],
      ['|down|0', 'down'],
      ['a|self|0', 'self'],
      ['a|both|0', 'both'],
      ['a|both|0|1', undefined],
      ['b.left|up|0', 'up'],
    ]);
    expect(edges.filter(({ points }) => points.length < 2)).toEqual([]);
    expect(boxes).toHaveProperty(['|initial']);
  });
});

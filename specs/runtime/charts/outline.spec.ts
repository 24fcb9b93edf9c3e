import { describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { MACHINES, findMachine } from '../../../runtime/charts/catalog.ts';
import { chartOf, statesOf } from '../../../runtime/charts/chart.ts';
import { outlineOf } from '../../../runtime/charts/outline.ts';

const chart = chartOf(
  createMachine({
    id: 'job',
    initial: 'idle',
    on: { kill: '.done' },
    states: {
      idle: { on: { start: 'busy', resume: 'busy.saving' } },
      busy: {
        initial: 'loading',
        on: { cancel: 'idle' },
        states: { loading: { on: { loaded: 'saving' } }, saving: { on: { saved: '#job.done' } } },
      },
      done: { type: 'final' },
    },
  }),
);

const arrowsOf = ({ edges }) =>
  Object.fromEntries(
    edges.map(({ id, transitions }) => [id, transitions.map(({ event }) => event)]),
  );

const contains = (box, { x, y }, slack = 0.01) =>
  x >= box.x - slack &&
  y >= box.y - slack &&
  x <= box.x + box.width + slack &&
  y <= box.y + box.height + slack;

describe('outlineOf', () => {
  it('collapses compound states and merges the transitions between two states', () => {
    const outline = outlineOf(chart, new Set());
    expect(Object.keys(outline.boxes)).toEqual(['', 'idle', 'busy', 'done']);
    expect(arrowsOf(outline)).toEqual({
      '>idle': [],
      '>done': ['kill'],
      'idle>busy': ['start', 'resume'],
      'busy>idle': ['cancel'],
      'busy>done': ['saved'],
    });
  });

  it('draws the children of an expanded state inside its frame', () => {
    const outline = outlineOf(chart, new Set(['busy']));
    const inside = Object.keys(outline.boxes).filter((id) =>
      contains(outline.frames.busy, outline.boxes[id]),
    );
    expect(inside).toEqual(['busy', 'busy.loading', 'busy.saving']);
    expect(arrowsOf(outline)).toMatchObject({
      'idle>busy': ['start'],
      'idle>busy.saving': ['resume'],
      'busy.saving>done': ['saved'],
    });
  });

  it('shows the lifecycle of agent-app from top to bottom', async () => {
    const { boxes } = outlineOf(chartOf(await findMachine('agent-app')), new Set());
    const lifecycle = ['idle', 'launching', 'ready', 'draining', 'stopped'];
    const byHeight = lifecycle.toReversed().toSorted((a, b) => boxes[a].y - boxes[b].y);
    expect(byHeight).toEqual(lifecycle);
  });

  it.each(Object.keys(MACHINES))('keeps the arrows of %s attached and in view', async (name) => {
    const full = chartOf(await findMachine(name));
    for (const expanded of [[], [...statesOf(full.root)].map(({ id }) => id)]) {
      const { edges, boxes, width, height } = outlineOf(full, new Set(expanded));
      const wrong = edges.filter(
        ({ from, to, points }) =>
          !contains(boxes[from], points[0]) ||
          !contains(boxes[to], points.at(-1)) ||
          points.some((point) => !contains({ x: 0, y: 0, width, height }, point)),
      );
      expect(wrong).toEqual([]);
    }
  });

  it('declines a chart that would block the browser', () => {
    const states = Object.fromEntries(Array.from({ length: 600 }, (_, nth) => [`s${nth}`, {}]));
    expect(outlineOf(chartOf(createMachine({ initial: 's0', states })), new Set())).toBeUndefined();
  });
});

import { describe, expect, it } from 'vitest';
import { rewound } from '../../../../../runtime/library/inspector/ui/rewind.ts';
import { actorRow } from './actor-row.ts';

const machine = (path, state, more = {}) => actorRow(path, { machine: 'door', state, ...more });

/** The rows after the log's third row, as text. */
function rowsAtThird(rows, lines, ended = []) {
  const log = lines.map(([kind, path, state], at) => ({
    seq: at + 1,
    atMs: at,
    kind,
    path,
    state,
  }));
  const past = rewound({ actors: new Map(rows.map((row) => [row.path, row])), ended, log }, 3);
  return [...past.actors.values(), ...past.ended].map(
    ({ path, status, state, events, restarts }) =>
      `${path} ${status} ${state} ${events} ${restarts}`,
  );
}

const FIRST = [
  ['event', 'busy', 'a.x,b.y'],
  ['event', 'restarted', 'open'],
  ['event', 'gone', 'open'],
];

describe('rewound', () => {
  it('undoes later events, starts, restarts and exits', () => {
    const rows = [
      machine('idle', 'closed'),
      machine('busy', 'locked', { events: 2 }),
      machine('restarted', 'closed', { events: 1, restarts: 1 }),
      machine('new', 'closed'),
      machine('unseen', 'open', { events: 1 }),
    ];
    const gone = { endedFrom: 'gone', status: 'stopped', events: 1, sinceMs: 9 };
    const later = [
      ['event', 'busy', 'locked'],
      ['stop', 'restarted'],
      ['restart', 'restarted'],
      ['start', 'new'],
      ['stop', 'gone'],
      ['event', 'unseen', 'open'],
    ];
    expect(rowsAtThird(rows, [...FIRST, ...later], [machine('gone#1', 'open', gone)])).toEqual([
      'idle running closed 0 0',
      'busy running a.x, b.y 1 0',
      'restarted running open 1 0',
      'unseen running (unknown) 0 0',
      'gone running open 1 0',
    ]);
  });

  it('knows no state across a gap in the log', () => {
    const rows = [machine('busy', 'locked', { events: 2 })];
    expect(rowsAtThird(rows, [...FIRST, ['lost', '']])).toEqual(['busy running (unknown) 0 0']);
  });
});

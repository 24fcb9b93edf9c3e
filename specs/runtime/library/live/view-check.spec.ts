import { readFileSync, writeFileSync } from 'node:fs';
import { afterEach, beforeAll, expect, it, vi } from 'vitest';
import { assign, createMachine, stopChild } from 'xstate';
import { expose } from '../../../../runtime/actors.ts';
import { checkView } from '../../../../runtime/library/live/view-check.ts';
import { startRooms } from '../../../support/keyed/rooms.ts';
import { scratch } from '../../../support/scratch.ts';
import { eventually } from '../../../support/until.ts';

let rooms;
beforeAll(async () => {
  const context = { hands: { ann: [1] }, players: [{ id: 7, score: 0 }] };
  rooms = await startRooms({ logic: createMachine({ context }) });
  await rooms.post(1, { type: 'end' });
  return () => rooms[Symbol.asyncDispose]();
});
afterEach(() => void vi.unstubAllEnvs().restoreAllMocks());

it.each([
  [({ pile }) => pile.length],
  [({ hands, pile }, user) => [hands[user].length, pile.length]],
  [({ pile }, user) => user.roles.includes('admin') && pile.length],
  [({ hands }, user) => hands[user]?.cards.length],
  [({ hands }, user) => hands[user.name]?.cards.length],
  [({ pile }) => pile.length, ({ hands }, user) => user in hands],
  [() => 1, ({ banned }, user) => !banned.includes(user)],
])('warns of the view %s', async (...[view, allow]) => {
  expect(await checkView(rooms.tree, 'room', { view, allow })).toMatch(/room\/1.*Cannot read/);
});

it.each([
  [({ hands }, user) => hands[user].length],
  [({ players }, user) => players.find(({ id }) => id === user.id).score],
  [(_, user) => ({ user, roles: [...user.roles], team: user.team.name.toUpperCase() })],
  [(_, user) => user.toUpperCase()],
  [({ pile }) => pile.length, () => false],
])('accepts the view %s', async (...[view, allow]) => {
  expect(await checkView(rooms.tree, 'room', { view, allow })).toBeUndefined();
});

it('tries every state although time is short, and says what it has left out', async () => {
  // A list of the state `open` also has the actors in `open > busy`.
  const logic = createMachine({
    context: { pile: [] },
    initial: 'open',
    states: { open: {} },
    invoke: { id: 'job', src: createMachine({ initial: 'busy', states: { busy: {} } }) },
    on: { end: { actions: [stopChild('job'), assign({ pile: null })] } },
  });
  await using many = await startRooms({ logic });
  await Promise.all(Array.from({ length: 70 }, (_, n) => many.post(n, { type: 'add', n })));
  await many.post('3-rare', { type: 'end' });
  const now = vi.spyOn(performance, 'now');
  const check = (spentMs, view) => {
    now.mockReturnValue(0);
    return checkView(many.tree, 'room', {
      view: (context) => (now.mockReturnValue(spentMs), view(context)),
    });
  };

  expect(await check(3000, ({ pile }) => pile.length)).toContain('room/3-rare');
  expect(await check(3000, () => 1)).toContain('40 of 71 stored actors, in 2 of 2 states');
  expect(await check(60_000, () => 1)).toContain('20 of 71 stored actors, in 1 of 2 states');
  expect(await check(0, () => 1)).toBeUndefined();
});

it("adds to a trial's warnings what the check finds, and what a real user runs into", async () => {
  using folder = scratch();
  const trial = folder.file('trial');
  writeFileSync(trial, 'standby');
  writeFileSync(`${trial}.report`, '{"state":"passed","message":"Earlier."}');
  vi.stubEnv('MESH_TRIAL_FILE', trial)
    .spyOn(process, 'emitWarning')
    .mockImplementation(() => {});

  expose(rooms.tree, 'room', { events: {}, view: ({ pile }) => pile.length });
  const rare = expose(rooms.tree, 'room', {
    events: {},
    view: ({ log }, user) => user === 'boss' && log.size,
  });
  await rare.handle(new Request('http://localhost'), { key: '1', user: 'boss' });
  await eventually(() =>
    expect(readFileSync(`${trial}.report`, 'utf8')).toMatch(
      /"passed"(?=.*'size').*'length'.*Earlier/,
    ),
  );
});

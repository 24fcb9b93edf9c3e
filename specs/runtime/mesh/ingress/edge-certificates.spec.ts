import { expect, it } from 'vitest';
import { shareCertificates } from '../../../../runtime/mesh/ingress/edge-certificates.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

it.each([
  ['token', 'answer'],
  ['host', 'proof'],
])(
  "shareCertificates withdraws a peer's challenge by %s ten minutes after its last refresh",
  async (key, field) => {
    const clock = new VirtualClock();
    const applied = new Map();
    let ask;
    using _ = shareCertificates({
      clock,
      servers: { route: (_name, route) => (ask = route) },
      https: { certificates: { apply: (one) => applied.set(one[key], one[field]) } },
    });
    const offer = (name) =>
      ask({ body: { kind: 'answer', challenge: { [key]: name, [field]: 'x' } } });
    await offer('a');
    await offer('a2');
    await clock.advance(300_000);
    await offer('a');
    await clock.advance(300_000);
    expect(Object.fromEntries(applied)).toEqual({ a: 'x', a2: null });
    await clock.advance(300_000);
    expect([applied.get('a'), clock.pending]).toEqual([null, 0]);
  },
);

it('shareCertificates waits until every live server knows every host that is due', async () => {
  const clock = new VirtualClock();
  const orders = { report: () => ({ hosts: { a: { isDue: true }, b: { isDue: true }, c: {} } }) };
  const reports = { quick: { hosts: { a: {}, b: {} } }, slow: { hosts: { a: {} } }, plain: null };
  const view = Object.keys(reports).map((name) => ({ name, state: 'alive' }));
  const json = async (name) => structuredClone(reports[name]) ?? null;
  const unreachable = { name: 'down', state: 'silent' };
  reports.down = { hosts: {} };
  const servers = { route() {}, view: () => [...view, unreachable], links: { json } };
  using _ = shareCertificates({ clock, servers, https: { orders } });
  let found;
  void orders.peers.reports().then((all) => (found = all));
  await clock.advance(2_500);
  expect(found).toBeUndefined();
  reports.slow.hosts.b = {};
  await clock.advance(1_000);
  expect(found.get('slow')).toEqual(reports.slow);
});

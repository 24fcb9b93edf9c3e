import { expect, it } from 'vitest';
import { SyncFlows } from '../../../runtime/gossip/sync-flow.ts';
import { listFlows } from '../../../runtime/library/inspector/flows.ts';

it("SyncFlows marks a remote peer's steps as inferred, and ignores an unsolicited response", () => {
  const { report } = new SyncFlows({ snapshotOf: () => undefined }, 'gossip', { peerId: 'alice' });
  const message = (type: string, session = 'asked') => ({
    type,
    session_id: session,
    message_ids: [],
  });
  // Other specs share the log, which drops its oldest flows when it is full.
  const before = new Set(listFlows().map(({ id }) => id));
  report({ type: 'sending', peer: 'bob', message: message('message_request') });
  report({ type: 'received', peer: 'bob', message: message('mesh_available', 'unsolicited') });
  report({ type: 'received', peer: 'bob', message: message('mesh_available') });
  const flows = listFlows().filter(({ id }) => !before.has(id));
  expect(
    flows.map(({ steps }) =>
      steps.map(({ from, to, name, isInferred = false }) => [from, to, name, isInferred]),
    ),
  ).toEqual([
    [
      ['requester', 'relay', 'MessageRequest', false],
      ['responder', 'relay', 'GET /inbox', true],
      ['relay', 'responder', 'MessageRequest', true],
      ['responder', 'relay', 'MeshAvailable', true],
      ['requester', 'relay', 'GET /inbox', false],
      ['relay', 'requester', 'MeshAvailable', false],
    ],
  ]);
});

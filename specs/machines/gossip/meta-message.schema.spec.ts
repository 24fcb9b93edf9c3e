import { describe } from 'vitest';
import { metaMessageSchema } from '../../../machines/gossip/meta-message.schema.ts';
import { hexList, itChecksFields } from '../../support/field-cases.ts';
import {
  PEER,
  SESSION,
  available,
  delivery,
} from '../../../runtime/built-in-machines/models/gossip-models.ts';

const isValid = (message) => metaMessageSchema.safeParse(message).success;
const session = { peer_id: PEER, session_id: SESSION, cursor: null };

describe('metaMessageSchema', () => {
  itChecksFields(
    isValid,
    { type: 'message_request', ...session, since_timestamp: 0, capabilities: [] },
    {
      peer_id: [[PEER], [`${PEER}0`]],
      session_id: [[SESSION], [`${SESSION}0`]],
      since_timestamp: [[1], [-1]],
      cursor: [['x'.repeat(128)], ['', 'a b', 'x'.repeat(129)]],
      capabilities: [[['negentropy/1']], [['a b'], hexList(17, 2)]],
      reconcile: [['61'.repeat(131_072)], ['611', '61'.repeat(131_073)]],
    },
  );
  itChecksFields(isValid, available(), { message_ids: [[[], hexList(2_000)], [hexList(2_001)]] });
  itChecksFields(isValid, delivery(), { envelopes: [[hexList(1_000)], [hexList(1_001)]] });
  for (const message of [
    { type: 'mesh_request', ...session },
    { type: 'receipt', peer_id: PEER },
  ])
    describe(message.type, () =>
      itChecksFields(isValid, message, { message_ids: [[hexList(1_000)], [[], hexList(1_001)]] }),
    );
});

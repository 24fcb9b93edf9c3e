/**
 * The `group/1` texts of other peers. A text is the invitation that users see, and the only group message that
 * is repeated until it arrives. Only the leave of a peer before 0.6.0 changes a group by itself.
 */
import type { Envelope } from '../../../machines/gossip/envelope.ts';
import { invitationIn, type Invitation } from '../peer/groups.ts';
import { decodeText, type RowParts } from '../peer/rows.ts';
import type { GroupLog } from '../store/group-store.ts';
import { secretId } from './wire.ts';

export interface Text extends Invitation {
  readonly from: string;
  /** The text ends with a newline, so its sender also signs updates. Peers before 0.6.0 do neither. */
  readonly isMarked: boolean;
  readonly envelope: Envelope;
}

export async function textIn(
  { store, own }: RowParts,
  envelope: Envelope,
): Promise<Text | undefined> {
  const { sender_id: sender } = envelope.header;
  if (own.isOwn(sender)) return undefined;
  const keys = await store.keysOf([sender]);
  const { text } = decodeText(envelope, keys, { own, groups: [] });
  const [invitation, from] = [invitationIn(text), keys[sender]];
  if (invitation === undefined || from === undefined) return undefined;
  return { ...invitation, from, isMarked: text?.endsWith('\n') === true, envelope };
}

/** Anyone can name a text's sender in a log. Only the members know the hash of its key. */
export const hasKeyOf = ({ updates }: GroupLog, { key }: Text): boolean => {
  const id = key && secretId(key);
  return updates.some(({ type, subjects }) => type === 'key' && subjects[0] === id);
};

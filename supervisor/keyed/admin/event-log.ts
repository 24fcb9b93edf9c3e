/** Turns the steps of one keyed actor and its child machines into log entries. */
import type { AnyActor, AnyEventObject, EventObject } from 'xstate';
import { callIn } from '../../calls/call-state.ts';
import { errorText, isPlainPromise } from '../../calls/stored-promise.ts';
import type { Cell } from '../../delivery/cell.ts';
import { isCommand } from '../../delivery/commands.ts';
import type { JournalLetter } from '../../durable/journal.ts';
import { stateLabel } from '../../durable/state-label.ts';
import type { StepLog } from '../../durable/step-log.ts';
import { whyIgnored } from '../../xstate/ignored-event.ts';
import { internals, isMachine, srcOf } from '../../xstate/shape.ts';
import type { Kind } from '../kind.ts';
import { originOf, serializeEntry, type EntryScope, type Step } from './log-entry.ts';

type Seen = Readonly<Partial<Record<'context' | 'children', unknown>>>;

const snapshotOf = ({ actor }: Cell): Seen => actor?.getSnapshot() as Seen;
const innerPath = ({ path, top }: Cell): string => path.slice(top.path.length + 1);

export class EventLog implements StepLog {
  readonly #kind: Kind;
  readonly #scope: EntryScope;
  /** The stored text of each event that is a message. */
  readonly #texts: WeakMap<EventObject, string>;
  /** The steps of the current turn. */
  readonly #steps: { cell: Cell; before: Seen; step: Step }[] = [];
  #state = '';

  constructor(kind: Kind, scope: EntryScope, texts: WeakMap<EventObject, string>) {
    this.#kind = kind;
    this.#scope = scope;
    this.#texts = texts;
  }

  started(top: Cell, record: string | null | undefined): string[] {
    if (record?.includes('"hasEventLog":true')) return [];

    const { input } = (top.actor as AnyActor).options as { input?: unknown };
    const event = record ? { type: 'mesh.log.gap' } : { type: 'xstate.init', input };
    return [this.#serialize({ event, from: 'runtime', state: stateLabel(snapshotOf(top)) })];
  }

  before(cell: Cell, source: Cell | 'timer' | undefined, event: AnyEventObject): void {
    const before = snapshotOf(cell);
    const call = event.type === 'xstate.promise.reject' && !isPlainPromise(cell) && callIn(before);
    const isStateful = !cell.parent || isMachine(internals(cell.actor).logic);
    if (!call && (!isStateful || isCommand(event))) return;
    if (this.#steps.length === 0) this.#state = stateLabel(snapshotOf(cell.top));

    if (call) {
      const name = srcOf(internals(cell.actor));
      const failure = {
        type: 'mesh.attempt.failed',
        name,
        attempt: call.attempt,
        error: errorText(event['data']),
      };
      this.#steps.push({ cell, before, step: { event: failure, from: innerPath(cell) } });
      return;
    }
    const to = innerPath(cell) || undefined;
    const step = {
      event,
      ...this.#senderOf(source, event),
      to,
      unhandled: whyIgnored(before, event),
    };
    this.#steps.push({ cell, before, step });
  }

  #senderOf(
    source: Cell | 'timer' | undefined,
    event: EventObject,
  ): Pick<Step, 'id' | 'from' | 'sourceName'> {
    if (source === undefined) return originOf(this.#texts.get(event) ?? '', event, this.#scope);
    if (source === 'timer') return { from: source };
    return { from: innerPath(source) || 'self', sourceName: srcOf(internals(source.actor)) };
  }

  after(messages: readonly JournalLetter[], hasOtherWork: boolean): string[] {
    const steps = this.#steps.splice(0);
    const [first] = steps;
    // A turn that crashes is taken back.
    if (!first || first.cell.top.exit?.type === 'error') return [];

    const state = stateLabel(snapshotOf(first.cell.top));
    const previousState = state === this.#state ? undefined : this.#state;
    const { from, event } = first.step;
    const isReply = ({ path }: JournalLetter): boolean => path === event['replyTo'];
    const onlyReplies =
      from === 'ask' &&
      messages.length > 0 &&
      messages.every(isReply) &&
      !(hasOtherWork || previousState) &&
      steps.every(({ cell, before, step }) => {
        const { context, children } = snapshotOf(cell);
        return !step.unhandled && context === before.context && children === before.children;
      });
    if (onlyReplies) return [];

    return steps.map(({ step }) =>
      this.#serialize({ ...step, state, ...(step === first.step && { previousState }) }),
    );
  }

  #serialize(step: Step): string {
    return serializeEntry(this.#kind, step, this.#scope);
  }
}

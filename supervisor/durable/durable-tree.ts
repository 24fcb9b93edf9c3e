/** Adds the journal to a tree, and with it `sendDurably` and `ask` with an ID. */
import type { EventObject } from 'xstate';
import type { SupervisorSpec } from '../child-spec.ts';
import type { AskOptions } from '../delivery/asks.ts';
import type { DeadLetterReason } from '../delivery/dead-letters.ts';
import { assertEvent } from '../delivery/mailbox.ts';
import { microtask } from '../delivery/run-queue.ts';
import { supervisorError } from '../errors.ts';
import { codedCause, type ExitReason } from '../exit-reason.ts';
import type { TreeOptions } from '../ports.ts';
import { Supervisor } from '../supervisor.ts';
import { RootedTree, type Features } from '../tree.ts';
import { eventRefused, type DurableReceipt, type SendDurably } from './acknowledgements.ts';
import type { Journal } from './journal.ts';
import { askOnce, replyOnce } from './outcomes.ts';
import { Persistence, refusalReasonOf } from './persistence.ts';

export class DurableTree extends RootedTree {
  constructor(spec: SupervisorSpec, options: TreeOptions, features: Features) {
    super(spec, options, features);
    const persistence = options.journal && this.createPersistence(options, options.journal);
    this.scope.persistence = persistence;
    const { onDeadLetter } = this.deadLetters;
    this.deadLetters.onDeadLetter = (lost) => {
      persistence?.acknowledgements.refuse(lost.event, lost.reason);
      onDeadLetter?.(lost);
    };
  }

  protected createPersistence(
    { clock, defer, tracer }: TreeOptions,
    journal: Journal,
    onOverdue?: (path: string) => void,
  ): Persistence {
    const { host, reports } = this.scope;
    const report = (type: 'stray_error' | 'quarantine', path: string, error: unknown): void => {
      const incarnation = this.find(path)?.incarnation ?? 0;
      const cause = codedCause(path, error).toJSON();
      reports.emit({ type, atMs: clock.now(), path, incarnation, cause });
    };
    return new Persistence({
      journal,
      clock,
      tracer,
      defer: defer ?? microtask,
      host: {
        fail: (cell, error) => host.fail(cell, error),
        run: (cell, effect) => host.runEffect(cell, effect),
        reportStrayError: (path, error) => report('stray_error', path, error),
        reportQuarantine: (path, error) => report('quarantine', path, error),
        onOverdue,
      },
    });
  }

  protected override startRoot(root: Supervisor): void {
    const { path } = this;
    try {
      this.scope.persistence?.open(root, (...args) => this.sendDurably(...args));
    } catch (cause) {
      const message = `Supervisor ${path} did not start: its journal could not be read.`;
      const error = supervisorError('MESH_ERR_SUPERVISOR_START_FAILED', message, {
        cause,
        details: { path },
      });
      this.rootEnded({ type: 'error', cause: error });
      return;
    }
    super.startRoot(root);
  }

  protected override rootReady(): void {
    this.scope.persistence?.outbox?.deliverAll();
    super.rootReady();
  }

  protected override rootEnded(reason: ExitReason): void {
    this.scope.persistence?.close();
    super.rootEnded(reason);
  }

  /** A caller that awaits the commit of the event receives the crash, and decides what to do. */
  protected override undeliverable(path: string, event: EventObject, reason: DeadLetterReason) {
    if (reason !== 'unhandled' || !this.scope.persistence?.acknowledgements.get(event))
      super.undeliverable(path, event, reason);
  }

  protected override deliverReply(address: string, reply: EventObject): boolean {
    return replyOnce(this.scope, address, reply) || super.deliverReply(address, reply);
  }

  override ask(path: string, event: EventObject, options?: AskOptions): Promise<EventObject> {
    if (options?.id === undefined) return super.ask(path, event, options);
    return this.#askOnce(path, event, options, options.id);
  }

  async #askOnce(path: string, event: EventObject, options: AskOptions, id: string) {
    assertEvent(path, event);
    const send = (asked: EventObject) => this.sendDurably(path, asked, { id });
    return askOnce(this.scope, path, event, { ...options, id }, send);
  }

  sendDurably(
    path: string,
    event: EventObject,
    options: SendDurably = {},
  ): Promise<DurableReceipt> {
    try {
      assertEvent(path, event);
    } catch (error) {
      return Promise.reject(error);
    }
    if (options.client !== undefined)
      return Promise.reject(eventRefused(path, 'client_needs_a_keyed_actor_in_postgres'));
    const found = this.find(path);
    if (found instanceof Supervisor) return Promise.reject(eventRefused(path, 'supervisor'));
    return (
      this.scope.persistence?.sendDurably(found, path, event, options) ??
      Promise.reject(eventRefused(path, refusalReasonOf(found) ?? 'no_journal'))
    );
  }
}

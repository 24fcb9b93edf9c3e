/** Reads an actor's data in the app, and bounds and redacts it before it leaves. */
import type { AnyActorRef, AnyMachineSnapshot } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { SECRET, withoutCredentials } from '../../../../machines/kernel/secrets.ts';
import { scheduledEventsOf, snapshotOf } from '../../../../supervisor/xstate/internals.ts';
import { machineOfSnapshot } from '../recorder/chart-registry.ts';
import { isHiddenField, shown, shownOutput } from '../recorder/redact.ts';
import type { Json } from '../ui/wire.types.ts';

/** With its event and the rest of its step, a context stays under 10 kB. */
const CONTEXT_BYTES_MAX = 8_000;
const OUTPUT_CHARS = 4_000;
const TIMERS_MAX = 20;
const FRAMES_MAX = 30;

const bytesIn = (text: string): number => text.length + 2 * text.replace(/[ -~]+/g, '').length;

/** The budget of `shown` is an estimate, so it is halved until the result fits. */
function contextFor(context: unknown): { json: Json; text: string } {
  for (let budget = CONTEXT_BYTES_MAX * 0.7; ; budget = Math.floor(budget / 2)) {
    const json = shown(context ?? null, budget);
    const text = JSON.stringify(json);
    if (bytesIn(text) <= CONTEXT_BYTES_MAX) return { json, text };
  }
}

/** The name under which a machine spawned or invoked an actor. */
export const srcFor = ({ src }: AnyActorRef): string | undefined =>
  typeof src === 'string' && !src.startsWith('xstate.') ? src : undefined;

export function stateFor(actor: AnyActorRef) {
  const snapshot = snapshotOf(actor) as AnyMachineSnapshot;
  const { status, value, tags, context, output } = snapshot;
  const isMachine = machineOfSnapshot(snapshot) !== undefined;
  const name = `${srcFor(actor)} ${actor.id}`;
  // The context of a reducer or an observable is its result.
  const { json, text } = contextFor(!isMachine && isHiddenField(name, context) ? SECRET : context);
  return {
    status,
    value: isMachine ? value : undefined,
    tags: isMachine ? [...tags] : [],
    context: json,
    contextText: text,
    output: output === undefined ? undefined : shownOutput(name, output, OUTPUT_CHARS),
  };
}

/** V8 writes a frame as `at pay (URL:1:2)`, and Firefox and Safari as `pay@URL:1:2`. */
const FRAME = /^\s+at (.+)$|^([^@]*)@(.+:\d+:\d+)$/;

export function errorFor(error: unknown): { message: string; frames: string[] } {
  const message = errorMessage(error);
  // A stack can repeat the message, which is not redacted there.
  const stack = error instanceof Error ? (error.stack ?? '').replace(message, '') : '';
  const frames = stack.split('\n').flatMap((line) => {
    const [, whole, name, place] = FRAME.exec(line) ?? [];
    return whole ?? (name ? `${name} (${place})` : place) ?? [];
  });
  return {
    message: shown(withoutCredentials(message.slice(0, OUTPUT_CHARS))) as string,
    frames: shown(frames.slice(0, FRAMES_MAX)) as string[],
  };
}

type Timer = { readonly event: string; readonly inMs: number };

/**
 * Returns a function that lists an actor's next timers. It reads each system once, because a system
 * has one list for all its actors. The times are relative, because the app's clock may be a fake one.
 */
export function timersBySource(): (actor: AnyActorRef) => Timer[] {
  const systems = new Set<object>();
  const timers = new Map<object, Timer[]>();
  return (actor) => {
    if (!systems.has(actor.system))
      for (const { source, event, startedAt, delay } of scheduledEventsOf(actor)) {
        const own = timers.get(source) ?? [];
        timers.set(source, own);
        const inMs = startedAt + delay - Date.now();
        if (Number.isFinite(inMs)) own.push({ event: event.type, inMs });
      }
    systems.add(actor.system);
    // oxlint-disable-next-line unicorn/no-array-sort -- React Native has no `toSorted`.
    return (timers.get(actor) ?? []).sort((a, b) => a.inMs - b.inMs).slice(0, TIMERS_MAX);
  };
}

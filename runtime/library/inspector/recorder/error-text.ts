/** Formats errors for the page, without their secrets. */
import type { ErrorCause } from '../../../../machines/kernel/coded-error.ts';
import type { Crash } from '../ui/wire.types.ts';
import { shown } from './redact.ts';

/** Keeps only the frames of the stack, because its first lines repeat the message unredacted. */
export function crashOf(atMs: number, error: ErrorCause, stack = ''): Crash {
  // A linked clone is not in node_modules, but its frames are not the user's either.
  const own = new URL('../../../../supervisor/', import.meta.url).href;
  const lines = stack.replaceAll(own, 'supervisor/').split('\n');
  const frames = lines.flatMap((text) => /^\s+at (.+)/.exec(text)?.[1] ?? []);
  return { atMs, message: reasonOf(error), frames: shown(frames) as string[] };
}

/** Joins the messages of an error and its causes, without duplicates. */
export function reasonOf(error: ErrorCause): string {
  let text = '';
  for (let at: ErrorCause | undefined = error; at; at = 'cause' in at ? at.cause : undefined)
    if (!text.includes(at.message.replace(/\.$/, ''))) text += ` ${at.message}`;
  return shown(text.trim()) as string;
}

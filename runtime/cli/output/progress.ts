import { byteCount, duration } from '../../library/commands/output/format.ts';
import type { Output } from '../../library/commands/output/output.ts';

/** No progress is shown for work that finishes within this time. */
const QUIET_MS = 500;
const BAR_CELLS = 24;

export interface Progress {
  /** Shows the current status, with a `fraction` from 0 to 1 if it is known. */
  update(text: string, fraction?: number): void;
  /** Removes the progress line, or replaces it with `text`. Idempotent. */
  end(text?: string): void;
}

/** On a terminal, rewrites a single line. Otherwise prints a new line whenever the text changes. */
export function createProgress(out: Output): Progress {
  if (out.progress === 'quiet') return { update: () => undefined, end: () => undefined };
  return out.progress === 'tty' ? createLine(out) : createLines(out);
}

function createLine(out: Output): Progress {
  let isShown = false;
  return {
    update: (text, fraction) => {
      const line = fraction === undefined ? text : `${bar(fraction)} ${text}`;
      out.line(line.slice(0, Math.max(20, (process.stderr.columns || 80) - 1)));
      isShown = true;
    },
    end: (text) => {
      if (isShown) out.line('');
      if (text !== undefined) out.note(text);
      isShown = false;
    },
  };
}

function createLines(out: Output): Progress {
  let last = '';
  const print = (text: string): void => {
    if (text !== last) out.note(text);
    last = text;
  };
  return {
    update: print,
    end: (text) => {
      if (text !== undefined) print(text);
    },
  };
}

function bar(fraction: number): string {
  const full = Math.round(Math.min(1, Math.max(0, fraction)) * BAR_CELLS);
  return `[${'#'.repeat(full)}${'-'.repeat(BAR_CELLS - full)}]`;
}

/** Shows progress in bytes, once the work has run for `QUIET_MS`. */
export function createByteProgress(out: Output, what: string) {
  const progress = createProgress(out);
  let startedMs: number | undefined;
  let steps = 0;
  return {
    onProgress: (done: number, total: number): void => {
      startedMs ??= performance.now();
      const elapsedMs = performance.now() - startedMs;
      if (elapsedMs < QUIET_MS || total === 0) return;
      const fraction = done / total;
      // Without a terminal, print one line per 25 %.
      if (out.progress === 'plain' && Math.floor(fraction * 4) <= steps) return;
      steps = Math.floor(fraction * 4);
      const rest =
        fraction > 0 ? `, ${duration((elapsedMs * (1 - fraction)) / fraction)} left` : '';
      progress.update(`${what}: ${byteCount(done)} of ${byteCount(total)}${rest}`, fraction);
    },
    end: (): void => {
      progress.end();
    },
  };
}

import { Icon, type IconName } from './icon.tsx';
import type { Severity } from './severity.ts';
import type { ActorRow } from '../wire.types.ts';

interface StatusStyle {
  readonly sign: string;
  readonly severity: Severity;
}

/** Each status has a symbol, so that colour is not the only indicator. */
const STYLES: Readonly<Record<string, StatusStyle>> = {
  running: { sign: '●', severity: 'good' },
  crashed: { sign: '✕', severity: 'bad' },
  'crash looping': { sign: '✕', severity: 'bad' },
  restarting: { sign: '↻', severity: 'busy' },
  starting: { sign: '◌', severity: 'busy' },
  stopping: { sign: '◌', severity: 'busy' },
  failed: { sign: '!', severity: 'idle' },
  stopped: { sign: '○', severity: 'idle' },
  disconnected: { sign: '○', severity: 'idle' },
  saved: { sign: '◐', severity: 'idle' },
  done: { sign: '○', severity: 'idle' },
};

const styleOf = (status: string): StatusStyle => STYLES[status] ?? { sign: '●', severity: 'good' };

/** Shows a running actor as crash looping if the process that it manages keeps exiting. */
export const shownStatus = ({ status, state }: Pick<ActorRow, 'status' | 'state'>): string =>
  status === 'running' && state.includes('crashLooping') ? 'crash looping' : status;

/** The status symbol without its text. */
export const Sign = ({ status }: { readonly status: string }) => (
  <span class={`sign ${styleOf(status).severity}`} title={status}>
    {styleOf(status).sign}
  </span>
);

export const Status = ({ status }: { readonly status: string }) => (
  <span class={`chip plain ${styleOf(status).severity}`}>
    <span aria-hidden="true">{styleOf(status).sign}</span> {status}
  </span>
);

const ICONS: Readonly<Record<Severity, IconName>> = {
  good: 'check',
  bad: 'warning',
  busy: 'forward',
  idle: 'minus',
  next: 'forward',
  time: 'clock',
};

/** A status label with an icon. */
export const Badge = ({
  severity,
  text,
}: {
  readonly severity: Severity;
  readonly text: string;
}) => (
  <span class={severity === 'next' ? 'chip' : `chip plain ${severity}`}>
    <Icon name={ICONS[severity]} /> {text}
  </span>
);

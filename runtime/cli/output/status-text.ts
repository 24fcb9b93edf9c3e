import { age, counted } from '../../library/commands/output/format.ts';
import type { OutputFailure } from '../../system/log-output.ts';

/** Describes why a mesh cannot write its own log. */
export const formatLogFailure = ({ code, sinceMs, linesLost }: OutputFailure): string =>
  `its log could not be written for ${age(sinceMs, Date.now())} (${code}), ${counted(linesLost, 'line')} lost`;

/** Formats an app's state for display. JSON output keeps the raw value. */
export const formatAppState = (state: string): string => state.replaceAll('_', ' ');

import { KERNEL_ERRORS, type ErrorTable } from '../../../../machines/kernel/coded-error.ts';
import { SUPERVISOR_ERRORS } from '../../../../supervisor/errors.ts';
import { CLUSTER_ERRORS } from '../../../../supervisor/keyed/errors.ts';
import { LIVE_ERRORS } from '../../live/errors.ts';
import { JOURNAL_ERRORS } from '../../../../supervisor/durable/errors.ts';
import { CHART_ERRORS } from '../../charts/errors.ts';
import { INSPECT_ERRORS } from '../../inspector/errors.ts';
import { FILE_ERRORS } from '../../../system/file-errors.ts';
import { DATABASE_ERRORS } from '../../../system/sqlite/errors.ts';
import { COMMAND_ERRORS } from '../errors.ts';

/** The tables of every error that the library can report, keyed by area. */
export const LIBRARY_ERROR_TABLES: Readonly<Record<string, ErrorTable>> = {
  kernel: KERNEL_ERRORS,
  supervisor: SUPERVISOR_ERRORS,
  cluster: CLUSTER_ERRORS,
  live: LIVE_ERRORS,
  journal: JOURNAL_ERRORS,
  chart: CHART_ERRORS,
  inspect: INSPECT_ERRORS,
  file: FILE_ERRORS,
  database: DATABASE_ERRORS,
  cli: COMMAND_ERRORS,
};

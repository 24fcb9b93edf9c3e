import type { Check } from './check.ts';

export const DATA_CHECKS: readonly Check[] = [];

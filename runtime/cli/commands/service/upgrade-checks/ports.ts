import type { Check } from './check.ts';

export const PORTS_CHECKS: readonly Check[] = [];

import type { Check } from './check.ts';

export const INGRESS_CHECKS: readonly Check[] = [];

import type { Check } from './check.ts';

export const PACKAGES_CHECKS: readonly Check[] = [];

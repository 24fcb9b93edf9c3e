import type { Check } from './check.ts';

export const PROJECTS_CHECKS: readonly Check[] = [];

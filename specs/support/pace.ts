import { setTimeout as wait } from 'node:timers/promises';

const PAUSE_MS = 200;

/** The pause between two requests of background traffic, which would otherwise take a whole core. */
export const pace = (): Promise<void> => wait(PAUSE_MS);

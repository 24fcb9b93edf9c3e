import { randomInt } from 'node:crypto';
import { freePort as firstFree } from '../../../runtime/system/free-port.ts';

/** One that the kernel gives to nobody who asks for any, as those begin at 32768. */
export const freePort = (): Promise<number> => firstFree(randomInt(12_000, 32_000));

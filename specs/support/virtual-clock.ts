/** The clock of the testing kit, as specs know it. */
export { VirtualClock, settle } from '../../runtime/library/testing/virtual-clock.ts';

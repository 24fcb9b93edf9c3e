/** A setup file of the long specs. Loading a thousand source files would take much of each command's CPU time. */
import { useBundle } from './bundled.ts';

useBundle();

/** A mesh from release 0.3.0 that is still running after a package upgrade loads this path. Remove it after 0.4. */
import '../login/dashboard.worker.ts';

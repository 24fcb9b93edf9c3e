/** A mesh from release 0.2.0 that is still running after a package upgrade loads this path. Remove it after 0.3. */
import '../login/dashboard.worker.ts';

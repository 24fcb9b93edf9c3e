/**
 * In `npm test`, meshes keep their apps in the run's temporary folder, not in /var/lib or the home directory. The proof
 * uses the default folder, because a mesh never moves app data into a temporary one and that move must be tested.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';

process.env['MESH_APPS_DIR'] = join(tmpdir(), 'apps');

/** Loaded first in spec workers and in meshes that do not start through the command, which does the same. */
import { resolveKnownModulesDirectly } from '../../runtime/system/fast-imports.ts';

resolveKnownModulesDirectly();

/** Fails on a Node that lacks what every tree needs. The entry points of `mycelium-actors` import it first. */
import { runtimeUnsupported } from '../../supervisor/errors.ts';

export const oldNodeError = (): Error =>
  runtimeUnsupported(
    `This is Node ${process.versions.node}. mycelium-actors needs Node 22.20 or newer, and mycelium-mesh needs Node 24.19 or newer.`,
  );

if (!('withResolvers' in Promise)) throw oldNodeError();

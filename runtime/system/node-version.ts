/** Fails on a Node that lacks what every tree needs. The entry points of `mycelium-actors` import it first. */
import { runtimeUnsupported } from '../../supervisor/errors.ts';

export const oldNodeError = (): Error =>
  runtimeUnsupported(
    `This is Node ${process.versions.node}. mycelium-actors and mycelium-mesh need Node 26.5 or newer.`,
  );

if (!('withResolvers' in Promise)) throw oldNodeError();

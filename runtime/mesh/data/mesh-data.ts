/**
 * Wires up volumes and backups for a running mesh: the control operations and the routes for other
 * servers.
 */
import type { MeshParts } from '../compose.ts';
import type { ServerRoute } from '../servers/server-listener.ts';
import { AppData } from './app-data.ts';
import { Backups } from './backups.ts';
import type { BackupRequest, DataControl } from './data-control.ts';
import { DataMoves } from './data-moves.ts';
import { rescueRoutes } from './rescue.ts';
import { longRoute } from './transfer.ts';

export interface MeshData {
  readonly control: DataControl;
  readonly routes: Readonly<Record<string, ServerRoute>>;
  readonly backups: Backups;
  /** Defined only in a multi-server mesh. */
  readonly moves: DataMoves | undefined;
  open(): Promise<void>;
  /** Deletes replaced data that has expired. */
  readonly expire: () => Promise<void>;
}

export function meshData(mesh: MeshParts): MeshData {
  const data = new AppData(mesh);
  const backups = new Backups(mesh, data);
  const moves = mesh.servers && new DataMoves(mesh, mesh.servers);
  return {
    backups,
    moves,
    control: {
      copyData: (app, signal) => data.lend(app, signal),
      describeData: (app) => data.describe(app),
      importData: (step) => data.import(step),
      initData: (app) => data.init(app),
      backup: (request) => backups.run(request),
      backupStatus: () => backups.status(),
    },
    routes: {
      ...data.routes(),
      ...rescueRoutes(mesh),
      backup: longRoute((request: BackupRequest) => backups.runHere(request)),
      // A server of 0.6.0 calls this if no server has shared any backup settings.
      'backup-status': longRoute(() => backups.statusHere()),
      ...(moves && { data: moves.route }),
    },
    expire: () => data.expire(),
    open: () =>
      data.open().catch((error: unknown) => mesh.ports.warn('checking app volumes', error)),
  };
}

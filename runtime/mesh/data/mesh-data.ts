/** Joins what a running mesh does with data: its operations, and what it answers to other machines. */
import type { MeshParts } from '../compose.ts';
import type { MachineRoute } from '../servers/machine-server.ts';
import { AppData } from './app-data.ts';
import { Backups } from './backups.ts';
import type { BackupRequest, DataControl } from './data-control.ts';
import { rescueHere } from './data-guards.ts';
import { answering } from './transfer.ts';

export interface MeshData {
  readonly control: DataControl;
  readonly routes: Readonly<Record<string, MachineRoute>>;
  start(): Promise<void>;
  stop(): Promise<void>;
}

export function meshData(mesh: MeshParts): MeshData {
  const data = new AppData(mesh);
  const backups = new Backups(mesh, data);
  return {
    control: {
      copyData: (app, signal) => data.lend(app, signal),
      importData: (step) => data.import(step),
      initData: (app) => data.init(app),
      backup: (request) => backups.run(request),
      backupStatus: () => backups.status(),
    },
    routes: {
      ...data.routes(),
      'data-rescue': answering((app: string) => rescueHere(mesh, app)),
      backup: answering((request: BackupRequest) => backups.runHere(request)),
      'backup-status': answering(() => backups.statusHere()),
    },
    async start() {
      await data
        .open()
        .catch((error: unknown) => mesh.ports.warn('looking at the data of apps', error));
      void backups.followSchedule();
    },
    stop: () => backups.stop(),
  };
}

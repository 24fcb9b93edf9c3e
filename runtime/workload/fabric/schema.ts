/**
 * The control plane's tables. Columns have the same names as record fields, so a row is a record.
 * `user_version` counts the applied migrations. Never change a released migration; append a new
 * one.
 *
 * 1. Budgets, plans, deployments, agents (`nodes`), slots, reports, endpoints and instances.
 * 2. A plan's hosts, as JSON.
 * 3. Each agent's server. Leases are no longer stored.
 * 4. App environment variables.
 * 5. Agents on unreachable servers, for apps that must not run twice.
 * 6. Drained servers, and the servers that store app data.
 * 7. The hosts that a deployment assigns to its app.
 * 8. The origin and changes of a deployment.
 */

import { ONLY_SERVER } from '../../../machines/workload/plan.ts';

/** The SQLite application ID: "MESH" in ASCII. */
export const APPLICATION_ID = 0x4d455348;

const STEP_1 = `
CREATE TABLE budgets (
  app TEXT PRIMARY KEY, maxInstances INTEGER NOT NULL, cpuMilli INTEGER NOT NULL,
  memoryMb INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE plans (
  app TEXT PRIMARY KEY, generation INTEGER NOT NULL CHECK (generation > 0), digest TEXT NOT NULL,
  restart INTEGER NOT NULL, version TEXT NOT NULL, min INTEGER NOT NULL, max INTEGER NOT NULL,
  strategy TEXT NOT NULL CHECK (strategy IN ('blue_green', 'stop_first')),
  cpuMilli INTEGER NOT NULL, memoryMb INTEGER NOT NULL,
  intent TEXT NOT NULL CHECK (intent IN ('run', 'stop')), revertOf INTEGER,
  publishedAtMs INTEGER NOT NULL,
  -- The highest restart count ever given out: a count that was reverted is not used twice.
  restartsIssued INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE deployments (
  app TEXT NOT NULL, generation INTEGER NOT NULL, digest TEXT NOT NULL, restart INTEGER NOT NULL,
  version TEXT NOT NULL, min INTEGER NOT NULL, max INTEGER NOT NULL, strategy TEXT NOT NULL,
  cpuMilli INTEGER NOT NULL, memoryMb INTEGER NOT NULL,
  outcome TEXT NOT NULL CHECK
    (outcome IN ('pending', 'succeeded', 'reverted', 'failed', 'superseded', 'stopped')),
  reason TEXT, startedAtMs INTEGER NOT NULL, endedAtMs INTEGER,
  PRIMARY KEY (app, generation),
  CHECK ((outcome = 'pending') = (endedAtMs IS NULL))
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX onePendingDeployment ON deployments (app) WHERE outcome = 'pending';

CREATE TABLE nodes (
  node TEXT PRIMARY KEY, cpuMilli INTEGER NOT NULL, memoryMb INTEGER NOT NULL,
  expiresAtMs INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE slots (
  app TEXT NOT NULL, node TEXT NOT NULL, ordinal INTEGER NOT NULL CHECK (ordinal >= 0),
  permission TEXT NOT NULL CHECK (permission IN ('hold', 'launch', 'serve')),
  PRIMARY KEY (app, node, ordinal)
) STRICT, WITHOUT ROWID;
CREATE INDEX slotsByNode ON slots (node);

CREATE TABLE slotReports (
  app TEXT NOT NULL, node TEXT NOT NULL, ordinal INTEGER NOT NULL, generation INTEGER NOT NULL,
  state TEXT NOT NULL, reason TEXT, restarts INTEGER NOT NULL, updatedAtMs INTEGER NOT NULL,
  PRIMARY KEY (app, node, ordinal)
) STRICT, WITHOUT ROWID;
CREATE INDEX slotReportsByNode ON slotReports (node);

CREATE TABLE endpoints (
  instance TEXT PRIMARY KEY, app TEXT NOT NULL, url TEXT NOT NULL, node TEXT NOT NULL,
  generation INTEGER NOT NULL, expiresAtMs INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX endpointsByApp ON endpoints (app);

CREATE TABLE instances (
  instance TEXT PRIMARY KEY, app TEXT NOT NULL, node TEXT NOT NULL, ordinal INTEGER NOT NULL,
  generation INTEGER NOT NULL, digest TEXT NOT NULL, restart INTEGER NOT NULL,
  version TEXT NOT NULL, role TEXT NOT NULL CHECK (role IN ('active', 'candidate', 'retired')),
  token TEXT NOT NULL, process TEXT, port INTEGER, createdAtMs INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX instancesByApp ON instances (app);
CREATE INDEX instancesByNode ON instances (node);
`;

const STEP_2 = 'ALTER TABLE plans ADD COLUMN hosts TEXT;';

const STEP_3 = `
ALTER TABLE nodes DROP COLUMN expiresAtMs;
ALTER TABLE nodes ADD COLUMN machine TEXT NOT NULL DEFAULT '${ONLY_SERVER}';
ALTER TABLE endpoints DROP COLUMN expiresAtMs;
`;

const STEP_4 = `
CREATE TABLE configurations (
  app TEXT NOT NULL, restart INTEGER NOT NULL, configuration TEXT NOT NULL,
  PRIMARY KEY (app, restart)
) STRICT, WITHOUT ROWID;
`;

const STEP_5 = `
CREATE TABLE lostNodes (node TEXT PRIMARY KEY, machine TEXT NOT NULL) STRICT, WITHOUT ROWID;
`;

/** `next` is the server to which the app's data is being moved. */
const STEP_6 = `
CREATE TABLE drained (machine TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TABLE homes (app TEXT PRIMARY KEY, machine TEXT NOT NULL, next TEXT) STRICT, WITHOUT ROWID;
`;

const STEP_7 = 'ALTER TABLE deployments ADD COLUMN hosts TEXT;';

/**
 * All columns hold JSON, and are null for the deployments that already exist. `homes.origin` records
 * who requested a data move in progress.
 */
const STEP_8 = `
ALTER TABLE deployments ADD COLUMN origin TEXT;
ALTER TABLE deployments ADD COLUMN changes TEXT;
ALTER TABLE homes ADD COLUMN origin TEXT;
`;

/** One migration per schema version. The current version is the length of this list. */
export const MIGRATIONS: readonly string[] = [
  STEP_1,
  STEP_2,
  STEP_3,
  STEP_4,
  STEP_5,
  STEP_6,
  STEP_7,
  STEP_8,
];

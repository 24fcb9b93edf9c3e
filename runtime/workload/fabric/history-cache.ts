/**
 * One deployment reads its app's history about 30 times, and decoding a full history takes a
 * millisecond. This cache keeps the history that was read last.
 */
import type { Deployment } from '../../../machines/workload/plan.ts';
import type { Database } from './database.ts';
import { asDeployment, deploymentRows } from './records.ts';

export class HistoryCache {
  #last: { app: string; foreignCommits: number; deployments: Deployment[] } | undefined;

  /** Do not call this in a write transaction, because a rollback does not clear the cache. */
  read(db: Database, app: string): Deployment[] {
    const foreignCommits = db.foreignCommits();
    if (this.#last?.app !== app || this.#last.foreignCommits !== foreignCommits)
      this.#last = { app, foreignCommits, deployments: deploymentRows(db, app).map(asDeployment) };
    return [...this.#last.deployments];
  }

  clear(): void {
    this.#last = undefined;
  }
}

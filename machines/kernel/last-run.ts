/** `lastRunAtMs` of a background task; undefined for the snapshot of any other actor. */
export function lastRunOf(snapshot: unknown): number | null | undefined {
  const { lastRunAtMs } =
    (snapshot as { context?: { lastRunAtMs?: unknown } | null } | undefined)?.context ?? {};
  return lastRunAtMs === null || typeof lastRunAtMs === 'number' ? lastRunAtMs : undefined;
}

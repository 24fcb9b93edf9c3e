/** The page that `inspectMachine` serves. */
export interface MachineInspector {
  /** A link that works once. */
  readonly url: string;
  readonly port: number;
  /** Returns a new link, and invalidates the previous one if it is unused. */
  invite(): string;
  /** Stops the server. Idempotent. */
  close(): Promise<void>;
}

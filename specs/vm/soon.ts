const TIMEOUT_MS = 10 * 60_000;
/** Each look costs the guest CPU time, such as for an SSH login. */
const PAUSE_MS = 3_000;

/** Repeats a check until it neither throws nor returns false. */
export async function soon(check: () => unknown): Promise<void> {
  const deadline = Date.now() + TIMEOUT_MS;
  let failure: unknown = new Error(`This did not become true: ${String(check)}`);
  while (Date.now() < deadline) {
    try {
      if ((await check()) !== false) return;
    } catch (error) {
      failure = error;
    }
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  }
  throw failure;
}

/** The name of the user who runs this process. */
import { userInfo } from 'node:os';

/** Falls back to the UID, because a container may run as a user that has no passwd entry. */
export function userName(): string {
  try {
    return userInfo().username;
  } catch {
    // The lookup fails only if the account is missing or cannot be read.
    return String(process.getuid?.() ?? 'somebody');
  }
}

import type { User } from './permissions.ts';

/**
 * Set for a single command. It is not a barrier against anyone with a shell as the mesh's system
 * user, who has full access anyway.
 */
const USER_VARIABLE = 'MESH_PERSON';

/**
 * The user that this command runs for. Undefined means a caller with shell access, who is
 * unrestricted.
 */
export function restrictedUser(environment = process.env): User | undefined {
  const text = environment[USER_VARIABLE];
  return text === undefined ? undefined : (JSON.parse(text) as User);
}

/** The environment variables that make a command run as the given user. */
export const asUser = (user: User): Readonly<Record<string, string>> => ({
  [USER_VARIABLE]: JSON.stringify(user),
});

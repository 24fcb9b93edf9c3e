import type { Person } from './rights.ts';

/**
 * Set for a single command. It is not a barrier against anyone with a shell as the mesh's system
 * user, who has full access anyway.
 */
const PERSON_VARIABLE = 'MESH_PERSON';

/**
 * The user that this command runs for. Undefined means a caller with shell access, who is
 * unrestricted.
 */
export function currentPerson(environment = process.env): Person | undefined {
  const text = environment[PERSON_VARIABLE];
  return text === undefined ? undefined : (JSON.parse(text) as Person);
}

/** The environment variables that make a command run as the given user. */
export const asPerson = (person: Person): Readonly<Record<string, string>> => ({
  [PERSON_VARIABLE]: JSON.stringify(person),
});

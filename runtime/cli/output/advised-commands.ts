/** Finds the `mesh` commands in a piece of advice. */
import { withoutSynonym } from '../aliases.ts';
import type { Cli } from '../command.ts';

/** Matches the word `mesh`, and captures up to two words after it. */
export const PROGRAM = /\bmesh(?= ([a-z]+(?: [a-z]+)?))/g;

/** The command that these words start with. Undefined in a sentence such as "the mesh is running". */
export function commandIn(following: string, { commands }: Cli): string | undefined {
  const words = withoutSynonym(following.split(' '));
  return [words.join(' '), words[0]].find((one) => commands.some(({ name }) => name === one));
}

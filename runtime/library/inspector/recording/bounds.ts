/** The maximum size of a recording, which is several hours at 50 events per second. */
export const RECORDING_BYTES_MAX = 64 * 1024 * 1024;
/** The most lines in a recording. The reader keeps all of them in memory. */
export const RECORDING_LINES_MAX = 300_000;
/**
 * The maximum line length. Parsing a line temporarily takes up to 20 times its size in memory, and
 * the retained data is about the size of the text.
 */
export const LINE_CHARACTERS_MAX = 4 * 1024 * 1024;
/**
 * The maximum JSON length of a context when reading. The writer emits at most CONTEXT_CHARACTERS
 * plus the keys.
 */
export const CONTEXT_TEXT_MAX = 32 * 1024;
/** The character budget for a recorded context. The live inspector shows more. */
export const CONTEXT_CHARACTERS = 4_096;
/** The most actor rows per line of the file. */
export const ROWS_IN_A_LINE = 500;

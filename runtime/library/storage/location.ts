/**
 * Returns the database that a journal's location refers to. Every URL counts as PostgreSQL, so that
 * a misspelt scheme is rejected, instead of being treated as a file path and logged with its password.
 */
export const storageType = (location: string): 'sqlite' | 'postgres' =>
  location.includes('://') ? 'postgres' : 'sqlite';

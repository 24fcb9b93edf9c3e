/** The oldest release whose meshes and commands work with this one. */
export const OLDEST_RELEASE = '0.6.0';

/** Whether a version is older than `OLDEST_RELEASE`. A bundled program, which reports 0.0.0, is not. */
export const isTooOld = (version: string): boolean => /^0\.[1-5]\./.test(version);

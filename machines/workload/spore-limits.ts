/**
 * Size limits of a spore. They are separate from the schema because loading the schema would take a
 * worker thread longer than packing does.
 */

/** Maximum number of files in a folder spore. */
export const FILES_MAX = 100_000;

/** Maximum total size of the files in a folder spore. */
export const FOLDER_BYTES_MAX = 2 * 1024 ** 3;

/** Maximum size of manifest.json, which is enough for any realistic manifest. */
export const MANIFEST_BYTES_MAX = 64 * 1024;

/**
 * The largest size in a zip header without ZIP64. The value 0xffffffff is reserved to mean "see
 * ZIP64".
 */
export const BINARY_BYTES_FORMAT_MAX = 0xffff_fffe;

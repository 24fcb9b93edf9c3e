/**
 * Otherwise each stat(2) of SQLite takes a semaphore that a process shares with its children and its
 * successor. If one of them is killed while it holds that semaphore, the others hang.
 */
export const REAL_FILE_TIMES = { NO_FAKE_STAT: '1' };

/**
 * The environment of a program whose clock differs by `distance`, such as `+1h` or `-90s`.
 *
 * The command `faketime` is not used. It passes on no signals, and it fails when a killed process with the same pid has
 * left its semaphore behind. The loader expands `$LIB`.
 */
export const shiftedClock = (distance: string) => ({
  LD_PRELOAD: '/usr/$LIB/faketime/libfaketime.so.1',
  FAKETIME: distance,
  ...REAL_FILE_TIMES,
});

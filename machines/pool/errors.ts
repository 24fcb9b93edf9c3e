import { errorsOf } from '../kernel/coded-error.ts';

/** Errors of the worker thread pool. */
export const POOL_ERRORS = {
  MESH_ERR_POOL_BUSY: {
    retryable: true,
    hint: 'Try again later, or send less work at a time.',
    explain:
      'The worker thread queue is full, so this call did nothing. Hashing, packing and signature ' +
      'checks have one queue each. If a queue stays full, the server has too few cores for its load.',
  },
  MESH_ERR_POOL_CLOSED: {
    hint: 'Submit work only while the runtime is running.',
    explain:
      'The pool is closed, or its shutdown deadline passed while this task was queued or running. ' +
      'A closed pool cannot be reopened.',
  },
  MESH_ERR_POOL_CANCELLED: {
    hint: 'Start the work again if it is still wanted.',
    explain:
      'The caller aborted the task. If it had started, its worker was terminated and replaced. ' +
      'A running batch of signatures is left to finish, which takes milliseconds.',
  },
  MESH_ERR_POOL_WORKER_DIED: {
    retryable: true,
    hint: 'Check the cause, and how much memory the task needs.',
    explain:
      'A worker thread died during a task: it ran out of memory, exited, or threw outside the ' +
      'task. Tasks that are safe to repeat are retried once; other tasks are never retried.',
  },
  MESH_ERR_POOL_TASK_FAILED: {
    hint: 'Report this error with its cause.',
    explain:
      'A task in a worker thread threw an error without a code, or its input or result cannot ' +
      'be copied between threads. The pool continues.',
  },
  MESH_ERR_POOL_UNAVAILABLE: {
    retryable: true,
    hint: 'Check the log to see why worker threads are not starting.',
    explain: 'The pool has no worker threads: they failed and were not restarted in time.',
  },
  MESH_ERR_POOL_BROKEN: {
    retryable: true,
    hint: 'Check the cause. The server has often run out of memory or threads.',
    explain:
      'Worker threads could not start, did not complete their first task in time, or failed too ' +
      'often in a row. The pool exits with this error, and its supervisor starts new threads.',
  },
  MESH_ERR_POOL_FILE_UNREADABLE: {
    hint: 'Check that the file exists and that this user may read it.',
    explain: 'A file could not be opened or read for hashing. The details give the cause.',
  },
} as const;

export const poolError = errorsOf(POOL_ERRORS);

import { errorsOf } from '../kernel/coded-error.ts';

/** Errors of the worker thread pool. */
export const POOL_ERRORS = {
  MESH_ERR_POOL_BUSY: {
    retryable: true,
    hint: 'Try again later, or send less work at a time.',
    explain:
      'The queue for worker threads is full, so nothing of this call was done. Hashing, ' +
      'packing and signature checks have one queue each. A queue that stays full means that ' +
      'the machine has too few cores for its load.',
  },
  MESH_ERR_POOL_CLOSED: {
    hint: 'Send work only while the runtime runs.',
    explain:
      'The pool has been closed, or its close deadline passed while this work was still waiting ' +
      'or under way. A closed pool is never opened again.',
  },
  MESH_ERR_POOL_CANCELLED: {
    hint: 'Start the work again if it is still wanted.',
    explain:
      'The caller aborted the work. If a worker had begun it, that worker has been ended and ' +
      'replaced; a batch of signatures under way ends by itself within milliseconds.',
  },
  MESH_ERR_POOL_WORKER_DIED: {
    retryable: true,
    hint: 'Look at the cause, and at the memory that the work needs.',
    explain:
      'A worker thread ended while it was working: it ran out of memory, exited, or threw ' +
      'outside of its task. Work that is safe to repeat was repeated once and failed again; ' +
      'other work is never repeated.',
  },
  MESH_ERR_POOL_TASK_FAILED: {
    hint: 'Report this error with its cause.',
    explain:
      'A task in a worker thread threw an error without a code, or its input or result cannot ' +
      'be copied between threads. The pool continues.',
  },
  MESH_ERR_POOL_UNAVAILABLE: {
    retryable: true,
    hint: 'Look in the log for why worker threads do not start.',
    explain: 'The pool has no worker threads: they failed and were not restarted in time.',
  },
  MESH_ERR_POOL_BROKEN: {
    retryable: true,
    hint: 'Look at the cause; often the machine is out of memory or threads.',
    explain:
      'Worker threads cannot start, did not complete a first task in time, or failed too ' +
      'often in a row. The pool ends with this error, and its supervisor starts new threads.',
  },
  MESH_ERR_POOL_FILE_UNREADABLE: {
    hint: 'Check that the file exists and that this user may read it.',
    explain: 'A file that was to be hashed could not be opened or read; details name the cause.',
  },
} as const;

export const poolError = errorsOf(POOL_ERRORS);

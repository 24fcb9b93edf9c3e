import { errorsOf } from '../kernel/coded-error.ts';

/** Errors of OS processes, their ports and their logs. */
export const PROCESS_ERRORS = {
  MESH_ERR_PROCESS_PLATFORM_UNSUPPORTED: {
    hint: 'Run the mesh on Linux with /proc mounted.',
    explain:
      'The mesh uses /proc to identify processes by PID, start time and boot ID, and to find their ' +
      'groups and sockets. Without it, a reused PID could be mistaken for an instance, so nothing ' +
      'is started.',
  },
  MESH_ERR_PROCESS_PROGRAM_MISSING: {
    hint: 'Install the program, or set its path or a suitable PATH in the manifest.',
    explain:
      "The instance's command is not a file and was not found on the instance's PATH. The " +
      "runtime's own PATH is not searched.",
  },
  MESH_ERR_PROCESS_NOT_EXECUTABLE: {
    hint: 'Install the program named in the log, or make the file executable and check its binary format or "#!" line.',
    explain:
      'The program exists but cannot be executed: it lacks execute permission, is a directory, is ' +
      'on a noexec file system, is neither an ELF binary for this server nor a "#!" script, or ' +
      'its interpreter or loader is missing. This error also occurs if a script exits immediately ' +
      'because a program that it runs was not found.',
  },
  MESH_ERR_PROCESS_ARGUMENTS_REFUSED: {
    hint: 'Shorten the arguments and the environment, and keep NUL characters out of them.',
    explain:
      'The kernel limits arguments and environment to about 2 MiB in total and 128 KiB each ' +
      '(E2BIG). They must not contain NUL characters.',
  },
  MESH_ERR_PROCESS_SPAWN_FAILED: {
    retryable: true,
    hint: 'Check the cause, then free up processes, memory or file descriptors, or raise their limits.',
    explain:
      'The operating system could not start a process now: too many processes (EAGAIN), no memory, ' +
      'no file descriptors, a program file still open for writing (ETXTBSY), or a working folder ' +
      'or log file that cannot be used. The details name the error number.',
  },
  MESH_ERR_PROCESS_SETPRIV_MISSING: {
    hint: 'Install util-linux, which has setpriv, or set onRuntimeDeath to "keep".',
    explain:
      'onRuntimeDeath "kill" makes the kernel kill an instance when the runtime dies ' +
      '(PR_SET_PDEATHSIG). This needs setpriv from util-linux, so without it the instance is ' +
      'not started.',
  },
  MESH_ERR_PROCESS_SIGNAL_FAILED: {
    hint: 'Run the mesh as the user who owns the process, or stop that process manually.',
    explain:
      'The kernel refused to signal a running process because it belongs to another user, for ' +
      'example after it ran a setuid program.',
  },
  MESH_ERR_PROCESS_GROUP_REMAINS: {
    retryable: true,
    hint: 'Check the processes listed in the details. A stuck disk or network mount is probably blocking them.',
    explain:
      "A process group's leader exited, but other members survived SIGKILL until the deadline. " +
      'They are stuck in the kernel, or are forking faster than they can be killed.',
  },
  MESH_ERR_PROCESS_PORTS_EXHAUSTED: {
    retryable: true,
    hint: 'Stop programs that hold many ports, or widen the range that instances may use.',
    explain:
      'No free TCP port was found for an instance. Every port tried was in use or had been ' +
      'assigned within the last minute.',
  },
  MESH_ERR_PROCESS_SOCKET_PATH: {
    hint: 'Set MESH_APPS_DIR to a shorter path, or use {port} instead of {socket}.',
    explain: 'The path of the Unix socket of an instance would be longer than Linux allows.',
  },
  MESH_ERR_LOGS_FAILED: {
    retryable: true,
    hint: 'Check the free space and permissions of the log directory.',
    explain:
      'A log file or its directory could not be created, read or rotated. The cause has the file system error.',
  },
} as const;

export const processError = errorsOf(PROCESS_ERRORS);

import { errorsOf } from '../../machines/kernel/coded-error.ts';
import { DEPLOY_ERRORS } from '../deploy/errors.ts';

/** The CLI's own errors. All other errors come from the area that detected them. */
export const CLI_ERRORS = {
  ...DEPLOY_ERRORS,
  MESH_ERR_CLI_CONFIG_INVALID: {
    hint: 'Correct the line mentioned in the message.',
    explain:
      'The configuration file `mesh.toml` is not valid TOML, or has an unknown key or a value of ' +
      'the wrong type. Flags take precedence over MESH_* variables, which take precedence over ' +
      'the file and the defaults. `mesh doctor` shows the result.',
  },
  MESH_ERR_CLI_CONFIG_UNREADABLE: {
    hint: 'Specify the path of a readable file.',
    explain:
      'The configuration file `mesh.toml`, or the file specified with --config, cannot be read.',
  },
  MESH_ERR_CLI_UNSAFE_FOLDER: {
    hint: 'Choose another folder with --home, or allow this one with MESH_SAFE_HOME.',
    explain:
      'The state directory determines which keys are trusted and which programs run, so anyone who ' +
      'can write to it can run programs as you. A state directory or `mesh.toml` is rejected if ' +
      'it or a parent directory belongs to a user other than you or root, or is writable ' +
      'by other users. Sticky directories such as /tmp are accepted, as are groups of which you ' +
      'are the only member. To skip the check, list directories in MESH_SAFE_HOME, separated by colons.',
  },
  MESH_ERR_CLI_VERIFICATION_FAILED: {
    hint: 'Do not run this file; contact the person who gave it to you.',
    explain:
      'At least one of the five checks of `mesh verify` failed: format, digest, signature, ' +
      'trust, policy. Each failed check has its own code, which `mesh explain` describes.',
  },
  MESH_ERR_CLI_HOST: {
    hint: 'Try `ssh USER@SERVER mesh --version`.',
    explain:
      '`mesh --host USER@SERVER COMMAND` runs `mesh COMMAND` on that server over SSH. It needs ' +
      'a local `ssh`, a login that requires no prompts other than those of `ssh`, and ' +
      "`mesh` on the PATH of the server's non-interactive shells, for example in /usr/local/bin.",
  },
  MESH_ERR_CLI_SETUP: {
    hint: 'Preview the changes with `mesh --host USER@SERVER setup --plan`.',
    explain:
      '`mesh --host USER@SERVER setup` needs a Linux server (x64 or arm64) with glibc 2.28 or newer, SSH, about 512 MiB of free space, and ' +
      'a login as root or as a user with sudo. Ports 80 and 443 must be free, unless the mesh runs behind another web server ' +
      '(--behind-proxy). The message says which requirement is not met. Either nothing was changed, or the next `setup` completes the work.',
  },
  MESH_ERR_CLI_TRANSFER: {
    retryable: true,
    hint: 'Repeat the command. Files of the app that the server has already stored are not sent again.',
    explain:
      'During a file transfer between this computer and the server of `mesh --host`, the connection closed, ' +
      'stalled for a minute, or carried unexpected data. Nothing was deployed or changed on the server, and no partial ' +
      'files remain.',
  },
  MESH_ERR_CLI_MESH_ENDED: {
    hint: 'Check the log above, then start the mesh again.',
    explain:
      'Too many parts of the mesh crashed within a short time, so it stopped. Instances that are ' +
      'still running are adopted at the next start.',
  },
  MESH_ERR_CLI_UPGRADE: {
    hint: "Check the mesh's log for the new runtime's error.",
    explain:
      'The runtime started by `mesh upgrade` did not take over, because it is older than the running one, its ' +
      'settings are invalid or it exited. The previous runtime keeps running or restarts, and the instances are not affected.',
  },
  MESH_ERR_CLI_SERVICE_MANAGER: {
    hint: 'Check `journalctl -u mesh`, or print the units with `mesh service install --print`.',
    explain:
      '`mesh service` could not install, remove or show the service: systemd is not running, systemd rejected ' +
      'the units, or the mesh did not start. `mesh up` works without systemd.',
  },
  MESH_ERR_CLI_SERVICE_ENDED: {
    hint: 'Check the log above, then start it again.',
    explain:
      'A relay or peer crashed too often within a short time, so it stopped. Acknowledged ' +
      'messages are stored, and the next start resumes from them.',
  },
  MESH_ERR_CLI_UNHEALTHY: {
    hint: 'Follow the advice below each failed check.',
    explain: '`mesh doctor` found at least one problem that prevents a mesh from running here.',
  },
} as const;

/** Creates a coded CLI error. */
export const cliError = errorsOf(CLI_ERRORS);

import { errorsOf } from '../../machines/kernel/coded-error.ts';
import { DEPLOY_ERRORS } from '../deploy/errors.ts';

/** The CLI's own errors. All other errors come from the area that detected them. */
export const CLI_ERRORS = {
  ...DEPLOY_ERRORS,
  MESH_ERR_CLI_CONFIG_INVALID: {
    hint: 'Correct the line that the message names.',
    explain:
      'The project file `mesh.toml` is not valid TOML, or has an unknown key or a value of ' +
      'the wrong type. Flags take precedence over MESH_* variables, those over the project ' +
      'file, and that over the defaults. `mesh doctor` shows the result.',
  },
  MESH_ERR_CLI_CONFIG_UNREADABLE: {
    hint: 'Give the path of a readable file.',
    explain: 'The project file `mesh.toml`, or the one named with --config, cannot be read.',
  },
  MESH_ERR_CLI_UNSAFE_FOLDER: {
    hint: 'Choose another folder with --home, or allow this one with MESH_SAFE_HOME.',
    explain:
      'The state folder decides which keys are trusted and which programs run, so anybody who ' +
      'can write to it can run programs as you. A state folder or a `mesh.toml` is refused if ' +
      'it, or a folder above it, belongs to another user than you and root, or can be written ' +
      'by others. Sticky folders such as /tmp are accepted, and so are groups of which you ' +
      'are the only member. MESH_SAFE_HOME lists folders to use anyway, separated by colons.',
  },
  MESH_ERR_CLI_UNKNOWN_CODE: {
    hint: 'List all codes with `mesh explain`.',
    explain: 'This version has no error with that code.',
  },
  MESH_ERR_CLI_VERIFICATION_FAILED: {
    hint: 'Do not run this file; contact the person who gave it to you.',
    explain:
      'At least one of the five checks of `mesh verify` failed: format, digest, signature, ' +
      'trust, policy. Each failed check has its own code, which `mesh explain` describes.',
  },
  MESH_ERR_CLI_HOST: {
    hint: 'Try `ssh USER@MACHINE mesh --version`.',
    explain:
      '`mesh --host USER@MACHINE COMMAND` runs `mesh COMMAND` on that machine over SSH. It needs ' +
      'the program `ssh` here, a login there that asks for nothing but what `ssh` can ask, and ' +
      '`mesh` on the PATH of shells there that are not interactive, such as /usr/local/bin.',
  },
  MESH_ERR_CLI_SETUP: {
    hint: 'Look at what would be done with `mesh --host USER@MACHINE setup --plan`.',
    explain:
      '`mesh --host USER@MACHINE setup` needs a server with Linux on x64 or arm64, glibc 2.28 or newer, SSH, half a gigabyte of room, and ' +
      'a login as root or as a user with sudo. Ports 80 and 443 have to be free, unless the mesh is behind another web server ' +
      '(--behind-proxy). What it found that is otherwise stands in the message. Nothing was changed, or the next `setup` completes it.',
  },
  MESH_ERR_CLI_TRANSFER: {
    retryable: true,
    hint: 'Repeat the command: what has arrived of an app is not sent again once it was stored.',
    explain:
      'Files were on their way between this machine and the one of `mesh --host`, and the connection ended, was ' +
      'silent for a minute, or carried something else. Nothing was deployed or changed there, and no part of the ' +
      'files stays.',
  },
  MESH_ERR_CLI_MESH_ENDED: {
    hint: 'Look at the log above, then start the mesh again.',
    explain:
      'Too many parts of the mesh crashed in a short time, so it ended. Instances that are ' +
      'still running are adopted at the next start.',
  },
  MESH_ERR_CLI_UPGRADE: {
    hint: 'Look at the log of the mesh for what the new runtime said.',
    explain:
      'The runtime that `mesh upgrade` started did not take over: its settings are wrong, or it ended. The ' +
      'running one goes on, or starts again, and the instances were not touched.',
  },
  MESH_ERR_CLI_SERVICE_MANAGER: {
    hint: 'Look at `journalctl -u mesh`, or see the units with `mesh service install --print`.',
    explain:
      '`mesh service` could not install, remove or show the service: systemd does not run here, or it refused ' +
      'the units, or the mesh did not start. `mesh up` needs no systemd.',
  },
  MESH_ERR_CLI_SERVICE_ENDED: {
    hint: 'Look at the log above, then start it again.',
    explain:
      'A relay or a peer crashed too often in a short time, so it ended. Acknowledged ' +
      'messages are stored, and the next start continues from there.',
  },
  MESH_ERR_CLI_UNHEALTHY: {
    hint: 'Follow the advice below each failed check.',
    explain: '`mesh doctor` found at least one problem that keeps a mesh from running here.',
  },
} as const;

/** Creates a coded CLI error. */
export const cliError = errorsOf(CLI_ERRORS);

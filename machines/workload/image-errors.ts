import { errorsOf } from '../kernel/coded-error.ts';
import { plainText } from '../kernel/terminal-text.ts';

/** Errors of container images. */
export const IMAGE_ERRORS = {
  MESH_ERR_IMAGE_UNSUPPORTED: {
    hint: 'Run `mesh doctor` on the server to see what images need.',
    explain:
      'This computer cannot fetch or run images. Fetching needs skopeo. Running needs runc, umoci, ' +
      'pasta, ip, a seccomp profile, /dev/net/tun and user namespaces. A mesh that is not root also ' +
      'needs newuidmap and a range in /etc/subuid and /etc/subgid.',
  },
  MESH_ERR_IMAGE_NOT_FOUND: {
    hint: 'Check the name and the tag of the image.',
    explain: 'The registry does not have the image, or the name is not a valid image reference.',
  },
  MESH_ERR_IMAGE_LOGIN: {
    hint: 'Check the name of the image. If it is private, run `skopeo login REGISTRY` or `docker login REGISTRY` on this computer.',
    explain:
      'The registry refused access. Many registries also answer this way for an image that does not ' +
      'exist. Credentials are read from REGISTRY_AUTH_FILE, or from the files that skopeo, Podman ' +
      'and Docker write.',
  },
  MESH_ERR_IMAGE_FETCH: {
    retryable: true,
    hint: 'Check the network and the address of the registry, then try again.',
    explain:
      'The image could not be downloaded. Only a registry on the loopback interface, or one that ' +
      'registries.conf lists as insecure, may be used without TLS.',
  },
  MESH_ERR_IMAGE_PLATFORM: {
    hint: "Use an image that was built for the server's processor.",
    explain: 'The image is for another processor or operating system. The mesh does not emulate.',
  },
  MESH_ERR_IMAGE_INVALID: {
    hint: 'Build or save the image again. A layout or an archive must contain exactly one image.',
    explain:
      'The image is damaged: a blob is missing or does not match its digest, or a layer cannot be ' +
      'unpacked. Nothing of it is kept.',
  },
  MESH_ERR_IMAGE_TOO_LARGE: {
    hint: 'Use a smaller image, and keep large data in a volume.',
    explain:
      'An image may have 256 layers with 2 GiB of compressed data, and 1,000,000 files with 8 GiB when it is unpacked.',
  },
  MESH_ERR_IMAGE_USER: {
    hint: 'Set `user` in apps.toml to a user of the image, or to a number up to 65535.',
    explain:
      "The user or group that the image should run as is not in the image's /etc/passwd or " +
      '/etc/group, or its ID is greater than 65535. The same limit applies to the owners of files.',
  },
  MESH_ERR_IMAGE_PROGRAM: {
    hint: 'Set `command` or `entrypoint` in apps.toml to a program that the image contains.',
    explain:
      'The image has no command, does not contain the program that should be started, or lacks a secret that the command refers to.',
  },
  MESH_ERR_IMAGE_VOLUME: {
    hint: 'Export the data with `mesh data export`, fix the archive, and import it again.',
    explain:
      'Each volume of an image is a directory in the data of its app. An import replaced that ' +
      'directory with a file or a symbolic link, which is never mounted.',
  },
} as const;

export const imageError = errorsOf(IMAGE_ERRORS);

export const damagedImage = (why: string): Error =>
  imageError('MESH_ERR_IMAGE_INVALID', `The image is damaged: ${plainText(why)}.`);

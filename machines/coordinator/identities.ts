/**
 * The attested identity of the mesh's reverse proxy (the edge). The proxy has no spore digest, so
 * its identity is the SHA-256 of `mycelium-mesh/edge/v1`. To admit proxies, a mesh manifest needs a
 * policy with the role `edge` under this key.
 */
export const EDGE_IDENTITY = '0caa431876eabf86f413529f6e7e28051241b8b7fdc26ec1523ea6ddc05f4be8';

/**
 * The attested identity of every Coordinator: the SHA-256 of `mycelium-mesh/coordinator/v1`. Its
 * policy has the role `coordinator` and should list the node keys that may prove this identity.
 */
export const COORDINATOR_IDENTITY =
  '5dbeda4f9da591e454c6d38f5945afec26c8522bfc97ee7711f7706a411defbd';

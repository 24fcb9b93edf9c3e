/** Returns the app name if the path is an app's slot actor, such as `mesh/agents/node-1/shop.2`. */
export const appOfSlot = (path: string): string | undefined =>
  /^[^/]+\/agents\/[^/]+\/([^/.]+)(?:\.\d+)?$/.exec(path)?.[1];

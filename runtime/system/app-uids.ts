/** The uids that apps run as. */

/**
 * A uid range that no distribution, service manager or container runtime allocates (see systemd's
 * UIDS-GIDS).
 */
export const FREE = { first: 0x7000_0000, count: 0x0ff0_0000 };
/** The fallback for containers that map fewer uids: systemd's range for dynamic users. */
export const FEW = { first: 61_184, count: 4_336 };

/** Whether the mesh gives this uid to apps, builds or the users of images. */
export const isAppUser = (uid: number): boolean =>
  uid >= FREE.first || (uid >= FEW.first && uid < FEW.first + FEW.count);

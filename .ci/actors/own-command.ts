/** `mesh` before a subcommand that `mycelium-actors` has too, also across a line break in a comment. */
const SHARED_COMMAND =
  /(?<=[`'"(>]|: )mesh(?=[\s*]+(?:cluster|journal|machine(?! ls)|inspect (?:open|listen)|explain|help|--help)\b)/g;

/** A setting of the platform, followed by its equivalent in a script. */
const PLATFORM_SETTING = /(?:\b\w+ in mesh\.toml|--allow-send) \((`[^`]+`) in a script\)/g;

/**
 * The sources name `mesh` in hints, help and comments. This makes them name the command of
 * `mycelium-actors`. It changes code and not output, so it never touches a user's text.
 */
export const withOwnCommand = (code: string): string =>
  code.replaceAll(SHARED_COMMAND, 'npx mycelium-actors').replaceAll(PLATFORM_SETTING, '$1');

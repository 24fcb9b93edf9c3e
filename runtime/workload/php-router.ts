/** Makes PHP's built-in server, whose defaults suit development, behave like a web server. */
import { DENIES_ALL, FILES, GRANTS_ALL, SECTION } from './htaccess.ts';

/** Asks for the router in a manifest's arguments. PHP itself ignores the setting. */
export const PHP_ROUTER_SETTING = 'mesh.router=1';
/** For a command that the user wrote, the router protects private files and changes nothing else. */
const HIDE_SETTING = 'mesh.router=hide';

export const asksForPhpRouter = (args: readonly string[]): boolean =>
  [PHP_ROUTER_SETTING, HIDE_SETTING].includes(args.at(-1) ?? '');

/** PHP accepts only one router, so this matches a server whose arguments are all options. */
const SERVER_WITHOUT_ROUTER =
  /^php[\d.]*(?=.* -S )(?: +-[Std] +(?:"[^"]*"|'[^']*'|[\w$@%+=:,./{}[\]-])+)+ *$/;
/** These settings would also apply to the router. */
const AFFECTS_ROUTER = /open_basedir|auto_(?:prepend|append)_file/;

/** Returns the arguments to append to a simple shell command, if it starts PHP's built-in server. */
export function phpHidingArgs(command: string): string[] {
  if (!SERVER_WITHOUT_ROUTER.test(command) || AFFECTS_ROUTER.test(command)) return [];
  // The advice about migrations suggests a Procfile line that contains the detected command.
  return ['-d', command.includes(PHP_ROUTER_SETTING) ? PHP_ROUTER_SETTING : HIDE_SETTING];
}

const UPLOAD_LIMIT =
  /^[ \t]*(upload_max_filesize|post_max_size|max_file_uploads|max_input_vars)[ \t]*=[ \t]*["']?(\d+[KMGkmg]?)\b/gm;

/**
 * Converts the upload limits in a `.user.ini` to arguments. The built-in server does not read that
 * file, and a script cannot raise these limits itself.
 */
export const phpUploadLimits = (userIni: string): string[] =>
  [...userIni.matchAll(UPLOAD_LIMIT)].flatMap(([, name, value]) => ['-d', `${name}=${value}`]);

/**
 * PHP runs this script before each request, and handles the request itself if it returns false.
 * SCRIPT_NAME is the decoded path of the file that PHP has chosen.
 */
export const PHP_ROUTER = String.raw`<?php
if (preg_match('~/\.(?!well-known/)|^/(mesh\.json|mesh\.toml|apps\.toml|Procfile)$~', $_SERVER['SCRIPT_NAME'])) {
  http_response_code(404);
  exit("Not found\n");
}

// The functions keep their variables out of the app's global scope.
// The nearest .htaccess that denies or grants all access decides. Apps also write such files while they run.
(function () {
  $asked = rawurldecode(explode('?', $_SERVER['REQUEST_URI'])[0]);
  foreach ([$_SERVER['SCRIPT_NAME'], preg_match('~\.\.|\x00~', $asked) ? '' : $asked] as $path)
    for ($names = array_filter(explode('/', $path), 'strlen'); ; array_pop($names)) {
      $file = implode('/', [$_SERVER['DOCUMENT_ROOT'], ...array_values($names), '.htaccess']);
      $text = @is_file($file) ? file_get_contents($file) : '';
      // Editors add byte order marks, and may save UTF-16.
      $text = strtr(preg_replace('~[\x00\x80-\xFF]~', '', $text), "\r", "\n");
      preg_match_all('~${SECTION.source}~im', $text, $sections);
      foreach (preg_grep('~${GRANTS_ALL.source}~im', $sections[0] ?? []) as $section) {
        if (!preg_match('~${FILES.source.replaceAll("'", String.raw`\'`)}~i', $section, $files)) continue;
        $name = basename($path);
        if ($files[1] ? @preg_match("\x01$files[2]\x01", $name) : fnmatch($files[2], $name)) break 2;
      }
      $rules = preg_replace('~${SECTION.source}~im', '', $text) ?? $text;
      if (preg_match('~${GRANTS_ALL.source}~im', $rules)) break;
      if (preg_match('~${DENIES_ALL.source}~im', $rules)) {
        http_response_code(403);
        exit("Forbidden\n");
      }
      if (!$names) break;
    }
})();

if (get_cfg_var('mesh.router') === 'hide') return false;
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') $_SERVER['HTTPS'] = 'on';

(function () {
  $host = $_SERVER['HTTP_X_FORWARDED_HOST'] ?? '';
  if (!preg_match('~^(.+?)(?::(\d+))?$~', $host, $parts)) return;
  $_SERVER['SERVER_NAME'] = $parts[1];
  $_SERVER['SERVER_PORT'] = $parts[2] ?? (isset($_SERVER['HTTPS']) ? '443' : '80');

  // Frameworks accept a forwarded host, prefix or user only from the address of their proxy.
  if ($host !== ($_SERVER['HTTP_HOST'] ?? '')) return;
  if (isset($_SERVER['HTTP_X_FORWARDED_PREFIX']) || isset($_SERVER['HTTP_X_FORWARDED_USER'])) return;
  $_SERVER['REMOTE_ADDR'] = $_SERVER['HTTP_X_FORWARDED_FOR'] ?? $_SERVER['REMOTE_ADDR'];
})();

// The relative links of a folder's page need the final slash. API clients may not follow a redirect.
(function () {
  if ($_SERVER['REQUEST_METHOD'] !== 'GET') return;
  if (strpos($_SERVER['HTTP_ACCEPT'] ?? '', 'text/html') === false) return;
  $path = explode('?', $_SERVER['REQUEST_URI'])[0];
  $folder = rawurldecode($path);
  if (!in_array($_SERVER['SCRIPT_NAME'], ["$folder/index.php", "$folder/index.html"], true)) return;

  header('Location: ./' . basename($path) . '/' . substr($_SERVER['REQUEST_URI'], strlen($path)));
  exit;
})();

// PHP ignores Range, which players need in order to seek.
(function () {
  if ($_SERVER['REQUEST_METHOD'] !== 'GET' || isset($_SERVER['HTTP_IF_RANGE'])) return;
  if (!preg_match('~^bytes=(\d+)-(\d*)$~', $_SERVER['HTTP_RANGE'] ?? '', $range)) return;
  $file = $_SERVER['DOCUMENT_ROOT'] . $_SERVER['SCRIPT_NAME'];
  $type = [
    'mp4' => 'video/mp4', 'm4v' => 'video/mp4', 'mov' => 'video/quicktime', 'webm' => 'video/webm',
    'mp3' => 'audio/mpeg', 'm4a' => 'audio/mp4', 'ogg' => 'audio/ogg', 'wav' => 'audio/wav',
  ][strtolower(pathinfo($file, PATHINFO_EXTENSION))] ?? null;
  if ($type === null || !is_file($file) || !is_readable($file)) return;

  $size = filesize($file);
  $first = (int) $range[1];
  $last = min($range[2] === '' ? $size : (int) $range[2], $size - 1);
  $length = $last - $first + 1;
  if ($length < 1) return;

  header("Content-Range: bytes $first-$last/$size", true, 206);
  header("Content-Type: $type");
  header("Content-Length: $length");
  while (ob_get_level() > 0 && ob_end_clean());
  stream_copy_to_stream(fopen($file, 'rb'), fopen('php://output', 'wb'), $length, $first);
  exit;
})();

if (is_file($_SERVER['DOCUMENT_ROOT'] . $_SERVER['SCRIPT_NAME'])) return false;
if (!is_file($_SERVER['DOCUMENT_ROOT'] . '/index.php')) return false;

// Before 8.4, PHP does not route a path with a dot, such as /sitemap.xml, to index.php.
$_SERVER['PATH_INFO'] = $_SERVER['SCRIPT_NAME'];
$_SERVER['SCRIPT_NAME'] = '/index.php';
$_SERVER['PHP_SELF'] = '/index.php' . $_SERVER['PATH_INFO'];
$_SERVER['SCRIPT_FILENAME'] = $_SERVER['DOCUMENT_ROOT'] . '/index.php';
chdir($_SERVER['DOCUMENT_ROOT']);
require $_SERVER['SCRIPT_FILENAME'];
`;

/** Makes PHP's built-in server, whose defaults suit development, behave like a web server. */

/**
 * Asks for the router in a manifest's arguments. PHP ignores the setting, so the package also runs on
 * a server with an earlier release, which would not replace a placeholder.
 */
export const PHP_ROUTER_SETTING = 'mesh.router=1';

/**
 * PHP runs this script before each request, and handles the request itself if it returns false.
 * SCRIPT_NAME is the decoded path of the file that PHP has chosen.
 */
export const PHP_ROUTER = String.raw`<?php
if (preg_match('~/\.(?!well-known/)|^/(mesh\.json|mesh\.toml|apps\.toml|Procfile)$~', $_SERVER['SCRIPT_NAME'])) {
  http_response_code(404);
  exit("Not found\n");
}
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') $_SERVER['HTTPS'] = 'on';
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

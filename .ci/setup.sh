#!/bin/sh
# Installs the packages if node_modules is missing or older than the lockfile. It is a shell script because it runs
# before the pinned Node is installed. npm writes node_modules/.package-lock.json last, so an interrupted install is repeated.
[ node_modules/.package-lock.json -nt package-lock.json ] && exit 0
echo 'setup: installing the packages in package-lock.json' >&2
# The log level is explicit, because `npm run --silent` would otherwise hide why the install failed.
npm ci --ignore-scripts --no-audit --no-fund --loglevel=error >&2 || exit 1
[ -e node_modules/.bin/node ] && exit 0
node -e 'const [major, minor] = process.versions.node.split("."); process.exit(major * 1000 + +minor < 26005 ? 1 : 0)' && exit 0
echo "setup: no Node is pinned for $(uname -sm), and $(node --version) is too old. Install Node 26.5 or newer." >&2
exit 1

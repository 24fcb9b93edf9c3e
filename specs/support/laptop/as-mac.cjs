// Preloaded to make Node look like it runs on an Apple laptop: the platform is darwin, and /proc
// and /sys do not exist.
Object.defineProperty(process, 'platform', { value: 'darwin' });
Object.defineProperty(process, 'arch', { value: 'arm64' });
const fs = require('node:fs');
const NAMES = /^(?:access|exists|open|opendir|readFile|readdir|readlink|realpath|l?stat)(?:Sync)?$/;
for (const api of [fs, fs.promises])
  for (const name of Object.keys(api).filter((one) => NAMES.test(one))) {
    const real = api[name];
    const hidden = (path) => (/^\/(?:proc|sys)\b/.test(String(path)) ? `/missing${path}` : path);
    api[name] = Object.assign((path, ...rest) => real(hidden(path), ...rest), real);
  }
require('node:module').syncBuiltinESMExports();

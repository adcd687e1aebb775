// npm runs this when it installs sqlite-dust from a git URL or a checkout. It builds what package.json ships.
'use strict';

const { spawnSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { isOffLinux, usesMusl } = require('./system.js');

const OUT = 'build-npm/package';

// Returns whether there are binaries. A failed build stops the installation only where dust is known to build.
function build() {
  if (isOffLinux() || usesMusl()) {
    return false;
  }
  const script = 'tools/dev/packaging/build-with-system-libraries';
  const { status, error } = spawnSync('sh', [script, 'build-npm/meson', OUT], { stdio: 'inherit' });
  if (error) {
    console.error(`cannot run ${script}: ${error.message}`);
  }
  if (status !== 0 && ['x64', 'arm64'].includes(process.arch)) {
    process.exit(1);
  }
  return status === 0;
}

process.chdir(path.join(__dirname, '..', '..', '..', '..'));
const isBuilt = build();
fs.mkdirSync(`${OUT}/bin`, { recursive: true });
for (const name of fs.globSync(['*.js', '*.d.ts'], { cwd: __dirname, exclude: ['prepare.js'] })) {
  fs.copyFileSync(path.join(__dirname, name), `${OUT}/${name}`);
}
fs.writeFileSync(`${OUT}/builds.json`, JSON.stringify(isBuilt ? { [process.arch]: { folder: '.' } } : {}));
if (!isBuilt) {
  fs.copyFileSync(path.join(__dirname, 'bin', 'refuse'), `${OUT}/bin/dust`);
}

// npm cannot read the version from another file, so package.json has a copy. The file VERSION decides.
const manifest = fs.readFileSync('package.json', 'utf8');
const current = manifest.replace(/"version": "[^"]*"/, `"version": "${fs.readFileSync('VERSION', 'utf8').trim()}"`);
if (current !== manifest) {
  fs.writeFileSync('package.json', current);
}

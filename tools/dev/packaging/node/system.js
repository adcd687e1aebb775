// Finds the binaries for this system, or says why there are none.
'use strict';

const fs = require('node:fs');
const path = require('node:path');

const SYSTEMS = { darwin: 'macOS', win32: 'Windows' };
const STATIC_COMMAND = 'run the program under the static dust command, without load() (docs/containers.md)';

function unavailable(cause, remedy) {
  return Object.assign(new Error(`dust cannot run here: ${cause}. ${remedy}`), { code: 'ERR_DUST_UNAVAILABLE' });
}

function isOffLinux() {
  return process.platform !== 'linux';
}

// An unreadable file tells nothing, and the dynamic linker then has the last word.
function textOf(file) {
  try {
    return fs.readFileSync(file, 'latin1');
  } catch {
    return '';
  }
}

let hasMusl;

function usesMusl() {
  hasMusl ??= /\/ld-musl-[^/\n]*$/m.test(textOf('/proc/self/maps'));
  return hasMusl;
}

function lacksGlibc(version) {
  const library = /\/.*\/libc(\.so\.6|-2\.\d+\.so)$/m.exec(textOf('/proc/self/maps'));
  const text = library ? textOf(library[0]) : '';
  return text !== '' && !text.includes(`\0GLIBC_${version}\0`);
}

function findFolder() {
  if (isOffLinux()) {
    throw unavailable(`it needs Linux, and this is ${SYSTEMS[process.platform] ?? process.platform}`,
      'Use a Linux container or virtual machine. Or develop on plain SQLite, without replication: ' +
      'load(db, { plainOffLinux: true }) does nothing here, and returns false');
  }
  const builds = require('./builds.json');
  const build = builds[process.arch];
  if (usesMusl() && build?.musl === undefined) {
    throw unavailable('this Linux has musl, as Alpine does, and this copy of sqlite-dust has no extension for that',
      `On x64, install the package that \`./tools/package musl\` makes. Otherwise ${STATIC_COMMAND}`);
  }
  if (build === undefined) {
    const others = Object.keys(builds).join(' and ');
    throw unavailable(`this copy of sqlite-dust has no binaries for ${process.arch}${others && `, only for ${others}`}`,
      'Install it on this machine from a git URL, which builds them (docs/install.md). ' +
      'npm shows the output of the build with --foreground-scripts');
  }
  if (build.glibc !== undefined && lacksGlibc(build.glibc)) {
    throw unavailable(`this copy of sqlite-dust needs glibc ${build.glibc}, and this Linux has an older one`,
      `Use a newer system, install sqlite-dust from a git URL, or ${STATIC_COMMAND}`);
  }
  return path.join(__dirname, build.folder);
}

let folder;

function packagedFile(name) {
  folder ??= findFolder();
  const file = path.join(folder, name);
  if (!fs.existsSync(file)) {
    throw unavailable(`${file} is missing`, 'Install sqlite-dust again, and keep it out of bundles');
  }
  return file;
}

module.exports = { isOffLinux, usesMusl, packagedFile };

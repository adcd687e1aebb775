// Serves made-up requests with better-sqlite3. builtin_ratios.py controls it, as workloads.py does script.c.
//
//     node requests.js DATABASE
//
//     sql QUERY      Prints the first column of its first row.
//     run SECONDS    Prints the number of requests, and the seconds that they took.
'use strict';
const Database = require('better-sqlite3');
const readline = require('node:readline');

const POINT_READS = 5;
const WRITE_ONE_IN = 20;

const db = new Database(process.argv[2], { timeout: 30000 });

function run(seconds) {
  db.pragma('synchronous = FULL');
  const keys = db.prepare('SELECT max(id) FROM blobs').pluck().get();
  const point = db.prepare('SELECT id, length(data) FROM blobs WHERE id = ?');
  const range = db.prepare('SELECT id, length(data) FROM blobs WHERE id >= ? ORDER BY id LIMIT 20');
  const write = db.prepare('REPLACE INTO blobs VALUES(?, randomblob(950))');
  const key = () => 1 + Math.floor(Math.random() * keys);
  const begun = performance.now();
  let count = 0;

  do {
    for (let i = 0; i < POINT_READS; i++) {
      point.get(key());
    }
    range.all(key());
    if (++count % WRITE_ONE_IN === 0) {
      write.run(key());
    }
  } while (performance.now() - begun < seconds * 1000);
  return `${count}\n${(performance.now() - begun) / 1000}`;
}

readline.createInterface({ input: process.stdin }).on('line', (line) => {
  const argument = line.slice(line.indexOf(' ') + 1);

  console.log(`${line.startsWith('run ') ? run(Number(argument)) : db.prepare(argument).pluck().get()}\nok`);
}).on('close', () => db.close());

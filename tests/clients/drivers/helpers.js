// As helpers.py, for the npm package. It also answers "ping" while a transaction waits.
'use strict';

const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

const [driver, system] = process.argv.slice(2);
const Database = driver === 'node:sqlite' ? require('node:sqlite').DatabaseSync : require('better-sqlite3');
const db = new Database('app.db', { allowExtension: true, timeout: 600_000 });
if (system === 'macOS') {
  Object.defineProperty(process, 'platform', { value: 'darwin' });
}
const dust = require('sqlite-dust');
dust.load(db, { plainOffLinux: true });

function inserter() {
  if (driver === 'drizzle') {
    const { sqliteTable, text } = require('drizzle-orm/sqlite-core');
    const orm = require('drizzle-orm/better-sqlite3').drizzle(db);
    return (x) => orm.insert(sqliteTable('t', { x: text() })).values({ x }).returning().get();
  }
  if (driver === 'kysely') {
    const { Kysely, SqliteDialect } = require('kysely');
    const orm = new Kysely({ dialect: new SqliteDialect({ database: db }) });
    return (x) => orm.insertInto('t').values({ x }).execute();
  }
  return (x) => db.prepare('INSERT INTO t VALUES(?)').run(x);
}

const insert = inserter();
const say = (text) => fs.writeSync(1, `${text}\n`);
let release;

async function obey(verb, name, ms) {
  let runs = 0;
  if (verb === 'ready') {
    return dust.isReady(db);
  }
  if (verb === 'watch') {
    const changes = dust.watch(db);
    while (await changes.next() && !db.prepare('SELECT 1 FROM t WHERE x = ?').get(name)) {
      say('watching');
    }
    return 'seen';
  }
  return `committed ${await dust.transaction(db, async () => {
    await insert(name);
    runs++;
    say('running');
    if (verb === 'hold' && runs === 1) {
      await new Promise((resolve) => { release = resolve; });
    }
    if (verb === 'fail') {
      throw Object.assign(new Error(name), { name: 'KeyError' });
    }
    return runs;
  }, { timeout: Number(ms) })}`;
}

require('node:readline').createInterface({ input: process.stdin }).on('line', async (line) => {
  if (line === '') {
    release();
  } else if (line === 'ping') {
    await sleep(50); // long enough for a transaction to begin its wait
    say('= pong');
  } else {
    say(`= ${await obey(...line.split(' ')).catch((error) => (error instanceof dust.UnknownOutcomeError
      ? `${error.name} ${error.id} ${error.after}` : `${error.name} ${error.message}`))}`);
  }
});

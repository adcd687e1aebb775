// What test_rqlite_js.py does with rqlite's client for Node.js. Usage: node rqlite_js_scenarios.js SCENARIO URL...
// The client talks to the first URL, and turns to the others only if that fails. LOGIN is USER:PASSWORD, if needed.
'use strict';

const assert = require('node:assert/strict');
const fs = require('node:fs');
const http = require('node:http');
const { buffer, json, text } = require('node:stream/consumers');
const { BackupApiClient, DataApiClient, StatusApiClient } = require('rqlite-js');

const [scenario, ...urls] = process.argv.slice(2);
const [username, password] = (process.env.LOGIN || '').split(':');
const httpAgent = new http.Agent({ keepAlive: true });
const options = { httpAgent, authentication: { username, password } };
const data = new DataApiClient(urls, options);
const backups = new BackupApiClient(urls, options);

function checked(results) {
  assert.ifError(results.getFirstError());
  assert.ok(results.getResults().length > 0, 'the request failed as a whole');
  return results;
}

const write = async (sql, how) => checked(await data.execute(sql, how));
const read = async (sql, how, client = data) => checked(await client.query(sql, how)).toArray();
const column = async (sql, how, client) => (await read(sql, how, client)).flatMap(Object.values);

async function writes() {
  await write('CREATE TABLE birds(id INTEGER PRIMARY KEY, name TEXT UNIQUE, seen INTEGER DEFAULT 0)');
  const inserted = await write(['INSERT INTO birds(name) VALUES("wren")', "INSERT INTO birds(name) VALUES('kite')"]);
  assert.deepEqual(inserted.getResults().map((r) => [r.getLastInsertId(), r.getRowsAffected()]), [[1, 1], [2, 1]]);

  const updated = await write('UPDATE birds SET seen = seen + 3', { timings: true });
  assert.equal(updated.get(0).getRowsAffected(), 2);
  assert.ok(updated.getTime() > 0 && updated.get(0).getTime() > 0);

  const returned = await write("DELETE FROM birds WHERE name = 'wren' RETURNING id, seen");
  assert.deepEqual(returned.toArray(), [{ id: 1, seen: 3 }]);
  assert.deepEqual(await read('SELECT * FROM birds', { pretty: true }), [{ id: 2, name: 'kite', seen: 3 }]);
  assert.deepEqual(await column('SELECT * FROM birds WHERE id = 1'), []);
  assert.equal((await data.query('SELECT * FROM fish')).getFirstError().message, 'no such table: fish');
}

async function parameters() {
  const awkward = 'it\'s "é" & 😀 + 100%\n\\';
  await write('CREATE TABLE things(n INTEGER, r REAL, t TEXT, b BLOB)');
  await write([
    ['INSERT INTO things VALUES(?, ?, ?, ?)', Number.MAX_SAFE_INTEGER, -0.1, awkward, [0, 255, 16]],
    ['INSERT INTO things VALUES(:n, @r, $t, :b)', { n: true, r: 1e300, t: null, b: "x'c0de'" }],
  ]);
  assert.deepEqual(await read('SELECT * FROM things'), [
    { n: Number.MAX_SAFE_INTEGER, r: -0.1, t: awkward, b: Buffer.from([0, 255, 16]).toString('base64') },
    { n: 1, r: 1e300, t: null, b: Buffer.from('c0de', 'hex').toString('base64') },
  ]);
  assert.deepEqual(await column([['SELECT r FROM things WHERE t = ?', awkward]]), [-0.1]);
  // A single string travels in the URL.
  assert.deepEqual(await column(`SELECT r FROM things WHERE t = '${awkward.replace("'", "''")}'`), [-0.1]);
}

async function levels() {
  const members = urls.map((url) => new DataApiClient(url, options));
  await write(['CREATE TABLE counter(n)', 'INSERT INTO counter VALUES(0)']);
  let n = 0;
  for (const level of [undefined, 'weak', 'strong', 'linearizable', 'auto']) {
    for (const member of members) {
      await write([['UPDATE counter SET n = ?', ++n]]);
      assert.deepEqual(await column('SELECT n FROM counter', { level }, member), [n], `at the level ${level}`);
      // A member's local reads never go backward.
      assert.deepEqual(await column(['SELECT n FROM counter'], { level: 'none' }, member), [n]);
    }
  }
}

async function transactions() {
  const balances = () => column('SELECT balance FROM accounts ORDER BY id', { transaction: true });
  const transfer = (amount) => [
    ['UPDATE accounts SET balance = balance + ? WHERE id = 2', amount],
    ['UPDATE accounts SET balance = balance - ? WHERE id = 1', amount],
  ];
  await write(['CREATE TABLE accounts(id INTEGER PRIMARY KEY, balance CHECK(balance >= 0))',
    'INSERT INTO accounts VALUES(1, 100), (2, 0)'], { transaction: true });

  await Promise.all(Array.from({ length: 20 }, () => write(transfer(3), { transaction: true })));
  assert.deepEqual(await balances(), [40, 60]);

  const refused = await data.execute(transfer(41), { transaction: true });
  assert.match(refused.get(1).message, /^CHECK constraint failed/);
  assert.deepEqual(await balances(), [40, 60]);

  // Without a transaction, each statement commits or fails by itself.
  assert.ok((await data.execute(transfer(41).reverse())).hasError());
  assert.deepEqual(await balances(), [40, 101]);
}

// Leaves backup.db and backup.sql in the current folder.
async function backupAndLoad() {
  const notes = [{ id: 1, body: "one; 'two'\nthree", data: 'AP8=' }, { id: 2, body: null, data: null }];
  const load = async (body, format) => {
    const answer = await json(await backups.load(body, format));
    assert.deepEqual([answer, ...answer.results].filter((part) => part.error), []);
  };
  await write(['CREATE TABLE notes(id INTEGER PRIMARY KEY, body TEXT, data BLOB)',
    ['INSERT INTO notes VALUES(1, ?, ?), (2, NULL, NULL)', notes[0].body, [0, 255]]]);
  fs.writeFileSync('backup.db', await buffer(await backups.backup()));
  fs.writeFileSync('backup.sql', await text(await backups.backup('sql')));

  const tables = await column("SELECT name FROM sqlite_schema WHERE type = 'table'");
  await write(tables.map((table) => `DROP TABLE ${table}`));
  await load(fs.readFileSync('backup.sql'), 'sql');
  assert.deepEqual(await read('SELECT * FROM notes'), notes);

  await write(['DELETE FROM notes', 'CREATE TABLE later(x)']);
  await load(fs.createReadStream('backup.db'), 'dump');
  for (const url of urls) {
    const member = new DataApiClient(url, options);
    assert.deepEqual(await read('SELECT * FROM notes', {}, member), notes);
    assert.deepEqual(await column("SELECT name FROM sqlite_schema WHERE name = 'later'", {}, member), []);
  }
}

async function status() {
  const bodies = [];
  for (const url of urls) {
    bodies.push((await new StatusApiClient(url, options).status()).body);
  }
  assert.deepEqual(bodies.map((body) => body.store.ready), urls.map(() => true));
  const leaders = bodies.filter((body) => body.store.raft.state === 'Leader');
  assert.deepEqual(leaders.map((body) => body.store.node_id), [bodies[0].store.leader.node_id]);
}

async function unauthorized() {
  const refusal = (error) => error.response.status === 401;
  await assert.rejects(data.execute('CREATE TABLE intruder(x)'), refusal);
  await assert.rejects(backups.backup(), refusal);
  await assert.rejects(backups.load('CREATE TABLE intruder(x)'), refusal);
}

// Four writers commit pairs of rows. The scenario prints "writing" once they are under way, and the test then kills
// the leader and closes stdin. The last line lists the acknowledged pairs.
async function failover() {
  const acknowledged = [];
  const before = 40;
  const after = 40;
  let next = 0;
  let enough = Infinity;
  const writer = async () => {
    while (acknowledged.length < enough) {
      // The client repeats a request that was cut off, so the writes have to be idempotent.
      const id = ++next;
      const pair = ['left', 'right'].map((side) => ['INSERT OR IGNORE INTO pairs VALUES(?, ?)', id, side]);
      const results = await data.execute(pair, { transaction: true });
      if (results.getResults().length === pair.length && !results.hasError()) {
        assert.deepEqual(await column(`SELECT count(*) FROM pairs WHERE id = ${id}`), [2]);
        if (acknowledged.push(id) === before) {
          console.log('writing');
        }
      }
    }
  };
  await write('CREATE TABLE pairs(id, side, PRIMARY KEY(id, side))');
  process.stdin.on('end', () => { enough = acknowledged.length + after; }).resume();
  await Promise.all([writer(), writer(), writer(), writer()]);
  console.log(JSON.stringify(acknowledged));
}

const scenarios = { writes, parameters, levels, transactions, backupAndLoad, status, unauthorized, failover };

scenarios[scenario]().then(() => httpAgent.destroy(), (error) => {
  console.error(error.stack);
  process.exit(1);
});

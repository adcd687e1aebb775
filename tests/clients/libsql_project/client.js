// @libsql/client, which speaks Hrana 2.
import assert from 'node:assert/strict';
import { createClient } from '@libsql/client';
import { ADD_NOTE, CREATE_NOTES, LIST_NOTES, VALUES, bodies, comparable, login } from './common.js';

const db = createClient({ ...login, intMode: 'bigint' });
const add = (body) => ({ sql: ADD_NOTE, args: [body] });
const notes = async (on = db) => bodies((await on.execute(LIST_NOTES)).rows);

async function values() {
  for (const [value, type] of VALUES) {
    const { lastInsertRowid: id } = await db.execute('INSERT INTO things(v) VALUES (?)', [value]);
    const { rows: [row] } = await db.execute('SELECT v, typeof(v) AS type FROM things WHERE id = :id', { id });
    assert.deepEqual([comparable(row.v), row.type], [value, type]);
  }
  const inserted = await db.execute('INSERT INTO things(id) VALUES (?)', [2n ** 62n + 1n]);
  assert.deepEqual([inserted.lastInsertRowid, inserted.rowsAffected], [2n ** 62n + 1n, 1]);
  const { columns, columnTypes } = await db.execute('SELECT id, body FROM notes');
  assert.deepEqual([columns, columnTypes], [['id', 'body'], ['INTEGER', 'TEXT']]);
}

async function batches() {
  await assert.rejects(db.batch([add('lost'), add('lost')], 'write'), { code: 'SQLITE_CONSTRAINT', statementIndex: 1 });
  await assert.rejects(db.batch([add('lost')], 'read'), { code: 'SQLITE_READONLY' });
  const [, listed] = await db.batch([add('one'), LIST_NOTES], 'write');
  assert.deepEqual(bodies(listed.rows), ['one']);
}

async function transactions() {
  const reader = await db.transaction('read');
  assert.deepEqual(await notes(reader), ['one']);

  const tx = await db.transaction('write');
  await tx.execute(add('two'));
  await tx.execute('SAVEPOINT s');
  await tx.batch([add('lost'), add('lost too')]);
  await tx.execute('ROLLBACK TO s');
  await assert.rejects(tx.execute(add('two')), { code: 'SQLITE_CONSTRAINT' });
  await tx.execute(add('three'));
  assert.deepEqual([await notes(tx), await notes()], [['one', 'two', 'three'], ['one']]);
  await tx.commit();

  assert.deepEqual([await notes(), await notes(reader)], [['one', 'two', 'three'], ['one']]);
  await assert.rejects(reader.execute(add('lost')), { code: 'SQLITE_READONLY' });
  reader.close();
}

async function rollbacks() {
  for (const [mode, end] of [['write', 'close'], ['write', 'rollback'], ['deferred', 'rollback']]) {
    const tx = await db.transaction(mode);
    await tx.execute('DELETE FROM notes');
    assert.deepEqual(await notes(tx), []);
    await tx[end]();
    assert.deepEqual(await notes(), ['one', 'two', 'three']);
  }
}

await assert.rejects(createClient({ ...login, authToken: 'wrong' }).execute('SELECT 1'), /401|UNAUTHORIZED/);
await db.executeMultiple(`${CREATE_NOTES}; CREATE TABLE things(id INTEGER PRIMARY KEY, v)`);
await values();
await batches();
await transactions();
await rollbacks();
db.close();

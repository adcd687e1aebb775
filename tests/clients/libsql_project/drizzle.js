// Drizzle, on the tables that drizzle-kit has made from schema.js.
import assert from 'node:assert/strict';
import { TransactionRollbackError } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/libsql';
import { BLOBS, INTEGERS, REALS, TEXTS, bodies, login } from './common.js';
import { notes, things } from './schema.js';

const db = drizzle({ connection: { ...login, intMode: 'bigint' } });
const add = (on, body) => on.insert(notes).values({ body });
const list = (on) => on.select().from(notes).orderBy(notes.id);

const rows = INTEGERS.map((big, i) => ({ big, real: REALS[i] ?? null, text: TEXTS[i] ?? null, blob: BLOBS[i] }));
await db.insert(things).values(rows);
assert.deepEqual(await db.select({ big: things.big, real: things.real, text: things.text, blob: things.blob })
  .from(things), rows);

// Drizzle's dates need the default intMode.
const mapped = { flag: true, time: new Date(1700000000123), json: { a: [1, null] } };
assert.deepEqual(await drizzle({ connection: login }).insert(things).values(mapped)
  .returning({ flag: things.flag, time: things.time, json: things.json }), [mapped]);

await assert.rejects(db.batch([add(db, 'lost'), add(db, 'lost')]), /UNIQUE/);
const [, listed] = await db.batch([add(db, 'one'), list(db)]);
assert.deepEqual(bodies(listed), ['one']);

await db.transaction(async (tx) => {
  await add(tx, 'two');
  await assert.rejects(tx.transaction(async (savepoint) => {
    await add(savepoint, 'lost');
    savepoint.rollback();
  }), TransactionRollbackError);
  await tx.transaction((savepoint) => add(savepoint, 'three'));
  assert.deepEqual([bodies(await list(tx)), bodies(await list(db))], [['one', 'two', 'three'], ['one']]);
});

await assert.rejects(db.transaction(async (tx) => {
  await add(tx, 'lost');
  await add(tx, 'one');
}), (error) => error.cause.code === 'SQLITE_CONSTRAINT');

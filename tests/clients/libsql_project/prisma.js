// Prisma's client, generated from schema.prisma, with its adapter for libSQL.
import assert from 'node:assert/strict';
import { PrismaLibSql } from '@prisma/adapter-libsql';
import { BLOBS, CREATE_NOTES, INTEGERS, REALS, TEXTS, bodies, login } from './common.js';
import { PrismaClient } from './generated/client.ts';

const connect = () => new PrismaClient({
  adapter: new PrismaLibSql({ ...login, intMode: 'bigint' }),
  transactionOptions: { timeout: 60000 },
});
const db = connect();
const other = connect();
const add = (on, body) => on.notes.create({ data: { body } });
const list = (on) => on.notes.findMany({ orderBy: { id: 'asc' } });

await db.$executeRawUnsafe(CREATE_NOTES);
await db.$executeRaw`CREATE TABLE things(big BIGINT PRIMARY KEY, real REAL, text TEXT, blob BLOB, flag BOOLEAN,
                                         time DATETIME)`;

for (const [i, big] of INTEGERS.entries()) {
  const data = { big, real: REALS[i] ?? null, text: TEXTS[i] ?? null, blob: new Uint8Array(BLOBS[i]), flag: i > 1,
                 time: new Date(1700000000123) };
  await db.things.create({ data });
  assert.deepEqual(await db.things.findUnique({ where: { big } }), data);
}
assert.deepEqual(await db.things.deleteMany(), { count: INTEGERS.length });

await assert.rejects(db.$transaction([add(db, 'lost'), add(db, 'lost')]), /UNIQUE/);
const [, listed] = await db.$transaction([add(db, 'one'), list(db)]);
assert.deepEqual(bodies(listed), ['one']);

await db.$transaction(async (tx) => {
  await add(tx, 'two');
  await assert.rejects(tx.$transaction(async (savepoint) => {
    await add(savepoint, 'lost');
    throw new Error('undo');
  }), /undo/);
  await tx.$transaction((savepoint) => add(savepoint, 'three'));
  assert.deepEqual([bodies(await list(tx)), bodies(await list(other))], [['one', 'two', 'three'], ['one']]);
});

await assert.rejects(db.$transaction(async (tx) => {
  await add(tx, 'lost');
  await add(tx, 'one');
}), { code: 'P2039', message: /UNIQUE/ });
await db.$disconnect();
await other.$disconnect();

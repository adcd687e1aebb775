// Kysely. Its dialect for libSQL has no batches and no savepoints, so the latter are sent as SQL.
import assert from 'node:assert/strict';
import { LibsqlDialect } from '@libsql/kysely-libsql';
import { Kysely, sql } from 'kysely';
import { Migrator } from 'kysely/migration';
import { CREATE_NOTES, VALUES, bodies, comparable, login } from './common.js';

const connect = (intMode) => new Kysely({ dialect: new LibsqlDialect({ ...login, intMode }) });
const db = connect('bigint');
const other = connect('number');
const add = (on, body) => on.insertInto('notes').values({ body }).execute();
const notes = async (on) => bodies(await on.selectFrom('notes').select('body').orderBy('id').execute());

async function up(on) {
  await sql.raw(CREATE_NOTES).execute(on);
  await on.schema.createTable('things').addColumn('id', 'integer', (id) => id.primaryKey()).addColumn('v', 'blob')
    .execute();
}

const migrator = new Migrator({ db: other, provider: { getMigrations: async () => ({ first: { up } }) } });
assert.ifError((await migrator.migrateToLatest()).error);
assert.deepEqual((await other.introspection.getTables()).map((table) => table.name), ['notes', 'things']);

for (const [v, type] of VALUES) {
  const { insertId } = await db.insertInto('things').values({ v }).executeTakeFirstOrThrow();
  const row = await db.selectFrom('things').select(['v', sql`typeof(v)`.as('type')]).where('id', '=', insertId)
    .executeTakeFirstOrThrow();
  assert.deepEqual([comparable(row.v), row.type], [v, type]);
}
assert.equal((await db.deleteFrom('things').executeTakeFirst()).numDeletedRows, BigInt(VALUES.length));

await add(db, 'one');
await db.transaction().execute(async (tx) => {
  await add(tx, 'two');
  await sql`SAVEPOINT s`.execute(tx);
  await add(tx, 'lost');
  await sql`ROLLBACK TO s`.execute(tx);
  await add(tx, 'three');
  assert.deepEqual([await notes(tx), await notes(other)], [['one', 'two', 'three'], ['one']]);
});

await assert.rejects(db.transaction().execute(async (tx) => {
  await add(tx, 'lost');
  await add(tx, 'one');
}), { code: 'SQLITE_CONSTRAINT' });
await db.destroy();
await other.destroy();

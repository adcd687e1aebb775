// The tables of drizzle.js.
import { blob, customType, integer, real, sqliteTable, text } from 'drizzle-orm/sqlite-core';

const int64 = customType({ dataType: () => 'integer' });

export const notes = sqliteTable('notes', { id: integer().primaryKey(), body: text().notNull().unique() });
export const things = sqliteTable('things', {
  big: int64(),
  real: real(),
  text: text(),
  blob: blob({ mode: 'buffer' }),
  flag: integer({ mode: 'boolean' }),
  time: integer({ mode: 'timestamp_ms' }),
  json: text({ mode: 'json' }),
});

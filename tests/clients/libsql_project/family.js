// A schema for drizzle-kit, in which children refer to parents. ON_DELETE is the action of their foreign key, and
// CHANGES lists what differs from the first version.
import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core';

const changed = (what) => process.env.CHANGES.split('+').includes(what);

export const animals = sqliteTable('animals', {
  id: integer().primaryKey({ autoIncrement: changed('others') }),
});
export const parents = sqliteTable('parents', {
  id: integer().primaryKey({ autoIncrement: changed('key') }),
  name: text().default(changed('default') ? 'new' : 'old'),
});
export const children = sqliteTable('children', {
  id: integer().primaryKey(),
  parent: integer().references(() => parents.id, { onDelete: process.env.ON_DELETE }),
  name: text().unique(),
});
export const toys = sqliteTable('toys', { id: integer().primaryKey(), ...(changed('others') && { color: text() }) });
export const added = changed('others') ? sqliteTable('added', { id: integer().primaryKey() }) : undefined;

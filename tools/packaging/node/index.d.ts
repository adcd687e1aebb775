import type { MemberOptions } from './options.js';

export * from './lock.js';
export type { MemberOptions };

/** A `Database` of better-sqlite3, or a `DatabaseSync` of node:sqlite that was opened with `allowExtension: true`. */
export interface Database {
  loadExtension(path: string): unknown;
}

export interface LoadOptions extends MemberOptions {
  /**
   * On a system other than Linux, such as macOS or Windows, leave the database as plain SQLite, without replication,
   * instead of throwing. It changes nothing on Linux.
   */
  plainOffLinux?: boolean;
}

/**
 * Loads dust into a database that has not run a statement yet. Every database that the same driver opens afterwards has
 * dust too. Returns true, or false if it did nothing because of `plainOffLinux`.
 *
 * @throws An Error with the code `ERR_DUST_UNAVAILABLE` if dust cannot run on this system.
 */
export function load(db: Database, options: LoadOptions | undefined): boolean;
// Without this form, `databases.forEach(load)` would not compile.
export function load(db: Database): boolean;

/**
 * Returns the absolute path of libdust.so, for drivers and programs that load extensions themselves.
 *
 * @throws An Error with the code `ERR_DUST_UNAVAILABLE` if dust cannot run on this system.
 */
export function getLoadablePath(): string;

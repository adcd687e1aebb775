/** A `Database` of better-sqlite3, or a `DatabaseSync` of node:sqlite that was opened with `allowExtension: true`. */
export interface Database {
  loadExtension(path: string): unknown;
}

/**
 * Loads dust into a database that has not run a statement yet. Every database that the same driver opens afterwards has
 * dust too.
 */
export function load(db: Database): void;

/** Returns the absolute path of libdust.so, for drivers and programs that load extensions themselves. */
export function getLoadablePath(): string;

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
 * dust too. The driver's errors then name their cause, and `get()` on a write returns only a row that is committed.
 * Returns true, or false if it did nothing because of `plainOffLinux`.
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

/** An open database of better-sqlite3 or node:sqlite, with or without dust. */
export interface Connection {
  exec(sql: string): unknown;
  prepare(sql: string): unknown;
}

export interface TransactionOptions {
  /** After how many milliseconds to stop waiting and repeating. The default is 30000. */
  timeout?: number;
}

/**
 * Runs `body` in a write transaction, and resolves to its result once that has committed. It waits for the write lock
 * without blocking the event loop, and runs `body` again after a failure that left nothing behind. So `body` should
 * have no effect outside the database. It may be async, but should await only queries: while it waits for anything
 * else, other code that uses the connection gets an error.
 *
 * It rejects with what `body` or the driver has thrown, with `NotCommittedError`, or with `UnknownOutcomeError`.
 */
export function transaction<D extends Connection, T>(
  db: D, body: (db: D) => T, options?: TransactionOptions): Promise<Awaited<T>>;

/** The time was up, or the member is cut off. Nothing was written, so another instance may take the request. */
export class NotCommittedError extends Error {
  private constructor();
  readonly code: 'ERR_DUST_NOT_COMMITTED';
}

/** The transaction may have committed, or may still commit. `dust_outcome(id, after)` tells, on any member. */
export class UnknownOutcomeError extends Error {
  private constructor();
  readonly code: 'ERR_DUST_UNKNOWN_OUTCOME';
  readonly id: string;
  readonly after: number;
}

export interface WatchOptions {
  /** Also yield after so many milliseconds without a commit. */
  timeout?: number;
  /** Ends the loop. */
  signal?: AbortSignal;
}

/**
 * Yields at the start, and then whenever any connection on any member has committed since the last time. It ends when
 * the database is closed.
 */
export function watch(db: Connection, options?: WatchOptions): AsyncGenerator<void, void, void>;

/** Can this member read and write? It waits for no other member. A plain database is always ready. */
export function isReady(db: Connection): boolean;

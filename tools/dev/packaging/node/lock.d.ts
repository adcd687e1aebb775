export interface LockOptions {
  /** For how many milliseconds to wait for the lock. The default is no limit. */
  timeout?: number;
  /** Ends the wait, with its reason. */
  signal?: AbortSignal;
}

/**
 * Runs `body` while this database holds the named lock, which one connection in the cluster can hold. It waits without
 * blocking the event loop. If the lock is lost, as when the process was stalled, the connection's commits fail until
 * `body` has ended. So write through this connection. On a plain file, the lock excludes the other processes of this
 * machine.
 */
export function withLock<T>(
  db: { prepare(sql: string): unknown }, name: string, body: (token: number) => T,
  options?: LockOptions): Promise<Awaited<T>>;

/** Another still held the lock when the time was up. */
export class LockTimeoutError extends Error {
  private constructor();
  readonly code: 'ERR_DUST_LOCK_TIMEOUT';
}

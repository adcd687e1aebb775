type Optional<T> = T | null | undefined;

/** dust's options, which the manual's reference describes. Times are in milliseconds. Null leaves one out. */
export interface MemberOptions {
  /** The address to listen on, such as `10.0.0.1:4001`. With it, a database that is not yet a member becomes one. */
  bind?: Optional<string>;
  /** Addresses of the members whose cluster to join. Without any, a new cluster is created. */
  join?: Optional<string | readonly string[]>;
  /** If no member in `join` has a cluster, one forms when this many new members see each other. */
  bootstrapExpect?: Optional<number>;
  advertise?: Optional<string>;
  joinTimeout?: Optional<number>;
  role?: Optional<'voter' | 'standby' | 'spare' | 'later'>;
  keyfile?: Optional<string>;
  member?: Optional<string>;
  refetch?: Optional<boolean>;
  consistency?: Optional<'stale' | 'local' | 'fresh' | 'current' | 'linearizable'>;
  statements?: Optional<'off' | 'text' | 'expanded'>;
  transactions?: Optional<'deferred' | 'immediate' | 'auto'>;
  speculativeReads?: Optional<boolean>;
  splitCommits?: Optional<boolean>;
  /** dust's option `timeout`: how long a commit waits for a majority. */
  commitTimeout?: Optional<number>;
  election?: Optional<number>;
  replaceAfter?: Optional<number>;
  idleTimeout?: Optional<number>;
  lockTimeout?: Optional<number>;
  checkpointAge?: Optional<number>;
  scrubRate?: Optional<number>;
  scrubInterval?: Optional<number>;
}

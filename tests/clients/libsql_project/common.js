// What the scenarios share. Each one runs on an empty database, and leaves the notes "one", "two" and "three" in it.
export const login = { url: process.env.DATABASE_URL, authToken: process.env.DATABASE_TOKEN };

export const INTEGERS = [0n, -1n, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n)];
export const REALS = [0.1, -1e-300, 1e300];
export const TEXTS = ['', "x'00'", 'ü😀"\\\n'.repeat(20000)];
export const BLOBS = [0, 1, 2, 3, 100000].map((length) => Buffer.from(Array.from({ length }, (_, i) => 255 - i)));

// Pairs of a value and its type in SQLite.
export const VALUES = Object.entries({ null: [null], integer: INTEGERS, real: REALS, text: TEXTS, blob: BLOBS })
  .flatMap(([type, values]) => values.map((value) => [value, type]));

export const CREATE_NOTES = 'CREATE TABLE notes(id INTEGER PRIMARY KEY, body TEXT NOT NULL UNIQUE)';
export const ADD_NOTE = 'INSERT INTO notes(body) VALUES (?)';
export const LIST_NOTES = 'SELECT body FROM notes ORDER BY id';

export const bodies = (rows) => rows.map((row) => row.body);

// The clients differ in the class that they give a blob.
export const comparable = (value) => (value instanceof Object ? Buffer.from(value) : value);

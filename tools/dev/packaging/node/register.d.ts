// Importing this module loads dust into node:sqlite and better-sqlite3.
export {};

// Counts the rows of tables. SQLite has to read a table to count it, so a list of tables gets only bounded counts.
import {readEachLocally} from './api.js';
import {quoteName} from './sql.js';

export const COUNT_BOUND = 100000;

const TABLES_AT_A_TIME = 20;

/**
 * @param {string[]} sources Each what follows FROM in a query.
 * @returns {Promise<Array<?number>>} The number of rows of each, or null if it cannot be read.
 */
async function countEach(sources) {
    const results = await readEachLocally(...sources.map((source) => `SELECT count(*) AS n FROM ${source}`))
        .catch(() => []);
    return sources.map((_, i) => (results[i] && !results[i].error ? results[i].rows[0].n : null));
}

/**
 * @param {string} name A table.
 * @returns {Promise<?number>} The number of its rows, or null if it cannot be read.
 */
export async function countRows(name) {
    const [n] = await countEach([quoteName(name)]);
    return n;
}

/**
 * @param {string[]} names Tables.
 * @returns {AsyncIterable<Array>} The name and the count of each one that can be read, up to COUNT_BOUND + 1.
 */
export async function* countBounded(names) {
    for (let i = 0; i < names.length; i += TABLES_AT_A_TIME) {
        const some = names.slice(i, i + TABLES_AT_A_TIME);
        const sources = some.map((name) => `(SELECT 1 FROM ${quoteName(name)} LIMIT ${COUNT_BOUND + 1})`);
        const counts = await countEach(sources);
        yield* some.map((name, j) => [name, counts[j]]).filter((pair) => pair[1] !== null);
    }
}

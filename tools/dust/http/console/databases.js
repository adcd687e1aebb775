// The choice of a database. It is in the page's URL, so choosing another loads the page again.
import {DATABASE, GIVE_UP_MS, call} from './api.js';
import {byId, element, updateRows} from './dom.js';

const INTERVAL_MS = 5000;

/** @type {{row: ?Object}} The chosen database's row of dust_databases, if the member has several. */
export const chosen = {row: null};

let askedAt = -Infinity;
let countAtRequest = null;
let denied = false;

/**
 * @param {string} name A database.
 * @returns {string} The URL of this view for that database.
 */
function pageOf(name) {
    return `?database=${encodeURIComponent(name)}${location.hash}`;
}

/**
 * @param {Object[]} rows The rows of dust_databases.
 * @returns {void}
 */
function showChoices(rows) {
    chosen.row = rows.find((row) => (DATABASE === null ? row.id === 0 : row.name === DATABASE));
    if (DATABASE === null && !chosen.row && rows.length > 0) {
        location.replace(pageOf(rows[0].name)); // a directory member has no first database to show
        return;
    }
    const current = chosen.row ? chosen.row.name : DATABASE;
    const choices = rows.map(({name, state}) =>
        [name, ['awake', 'asleep'].includes(state) ? name : `${name} (${state})`]);
    if (!chosen.row && DATABASE !== null) {
        choices.unshift([DATABASE, `${DATABASE} (not found)`]);
    }
    updateRows(byId('database'), choices.map(([value, text]) => element('option', {value, 'data-key': text}, text)));
    if (document.activeElement !== byId('database')) {
        byId('database').value = current;
    }
    byId('database').hidden = choices.length === 0 || (rows.length === 1 && Boolean(chosen.row) && chosen.row.id === 0);
}

/**
 * Reads the list when the number of databases has changed, and otherwise now and then. A user who may not see the
 * status gets it once.
 * @param {Poll} poll The outcome of the last request for the status.
 * @returns {Promise<void>} Settles when the list is shown.
 */
export async function showDatabases({report, error}) {
    const count = report ? report.status.databases : undefined;
    const isDue = error ? error.isForbidden && askedAt < 0
        : (count !== undefined || DATABASE !== null) &&
            (count !== countAtRequest || performance.now() - askedAt > INTERVAL_MS);
    if (denied || !isDue) {
        return;
    }
    askedAt = performance.now();
    countAtRequest = count;
    try {
        showChoices((await call('databases', 'query', AbortSignal.timeout(GIVE_UP_MS))).databases);
    } catch (failure) {
        denied = failure.kind === 'denied'; // asking again could prompt for a login again
    }
}

byId('database').addEventListener('change', () => location.assign(pageOf(byId('database').value)));

// The Raft log, newest first, without the entries of other databases.
//
// Every query of dust_log makes the member copy its log. So the view asks only while it is visible and the applied
// index has moved, and it waits at least ten times as long as the last query took. It pauses while the table has the
// focus or selected text.
import {failureNotice, readLocally} from './api.js';
import {byId, element, isBeingRead, onPress, setEnabled, tag, update} from './dom.js';
import {moment, size} from './format.js';
import {latest} from './status.js';
import {colored, expandable} from './text.js';

const PAGE_SIZE = 50;
const INTERVAL_MS = 2000;
const TYPING_PAUSE_MS = 250;
const SQL_SHOWN = 240;

// With "temp.", a table of the same name in the database does not hide it.
const QUERY = `SELECT idx, term, time, kind, origin, n_pages, bytes, statements FROM temp.dust_log
    WHERE idx > :after AND idx < :before AND (kind LIKE :pattern ESCAPE '\\' OR statements LIKE :pattern ESCAPE '\\')
        AND (database IS NULL OR database = coalesce(dust_status('database_id'), 0))
    ORDER BY idx DESC LIMIT ${PAGE_SIZE}`;

const body = byId('log');

let paused = false;
let before = Infinity; // the page shows entries below this index
let newerPages = []; // `before` of each page that Older has left
let replace = true; // the rows on the page do not belong to the present filter or page
let appliedAtQuery = null;
let timer = 0;
let generation = 0; // counts the changes of filter and page, so that a late answer can be dropped

/**
 * @param {Object} entry A row of dust_log.
 * @returns {HTMLElement} Its row in the table.
 */
function entryRow(entry) {
    const origin = latest.report && latest.report.members.find((member) => member.id === entry.origin);
    return element('tr', {'data-index': entry.idx},
        element('td', {'class': 'number', 'data-label': 'Index'}, String(entry.idx)),
        element('td', {'class': 'number', 'data-label': 'Term'}, String(entry.term)),
        element('td', {}, entry.time && element('time', {datetime: entry.time, title: entry.time}, moment(entry.time))),
        element('td', {}, tag(entry.kind, entry.kind === 'transaction' ? '' : 'accent')),
        element('td', {}, origin ? origin.address : entry.origin !== null && `Member ${entry.origin}`),
        element('td', {'class': 'number', 'data-label': 'Pages'}, entry.n_pages !== null && String(entry.n_pages)),
        element('td', {'class': 'number', 'data-label': 'Size'}, size(entry.bytes)),
        element('td', {}, ...expandable((entry.statements || '').trim(), SQL_SHOWN, colored)));
}

/** @returns {void} */
function showControls() {
    const state = paused ? 'Paused' : 'Live';
    update(byId('log-note'), `${isBeingRead(body) ? 'Paused while you read' : state}, newest first`);
    update(byId('log-pause'), paused ? 'Resume' : 'Pause');
    setEnabled(byId('log-newer'), newerPages.length > 0);
    setEnabled(byId('log-older'), body.children.length === PAGE_SIZE);
}

/**
 * @param {Object[]} entries The entries that are newer than those on the page, or else a whole new page.
 * @returns {void}
 */
function showEntries(entries) {
    if (replace) {
        body.replaceChildren();
    }
    body.prepend(...entries.map(entryRow));
    [...body.children].slice(PAGE_SIZE).forEach((row) => row.remove());
    byId('log-table').hidden = body.children.length === 0;
    byId('log-empty').hidden = body.children.length > 0;
    update(byId('log-empty'), byId('log-filter').value.trim() ? 'No entry matches the filter.'
        : 'There are no entries here. Old ones are removed after each snapshot.');
    replace = false;
}

/** @returns {Promise<Object[]>} The entries for showEntries. */
async function readEntries() {
    const [entries] = await readLocally([QUERY, {
        after: replace || !body.firstChild ? -1 : Number(body.firstChild.dataset.index),
        before: Math.min(before, Number.MAX_SAFE_INTEGER),
        pattern: `%${byId('log-filter').value.trim().replace(/[\\%_]/g, '\\$&')}%`,
    }]);
    return entries;
}

/** @returns {Promise<void>} Settles after one round, which schedules the next. */
async function poll() {
    if (byId('view-log').hidden) {
        return;
    }
    const mine = generation;
    const started = performance.now();
    const applied = latest.report && !latest.error ? latest.report.status.index : null;
    const moved = applied === null || applied !== appliedAtQuery;
    if (replace || (moved && !paused && !document.hidden && !isBeingRead(body))) {
        const outcome = await readEntries().catch((error) => error);
        if (mine !== generation) {
            return;
        }
        const failed = outcome instanceof Error;
        update(byId('log-error'), failed && failureNotice('The log cannot be read', outcome, showLog));
        byId('log-card').hidden = failed && replace && !byId('log-filter').value;
        if (failed && outcome.kind === 'denied') {
            return; // asking again could prompt for a login again
        }
        if (!failed && (replace || (!paused && !isBeingRead(body)))) {
            showEntries(outcome);
            appliedAtQuery = applied;
        }
    }
    showControls();
    timer = setTimeout(poll, Math.min(Math.max(INTERVAL_MS, 10 * (performance.now() - started)), 15 * INTERVAL_MS));
}

/**
 * Reloads the current page of the log.
 * @param {number} delayMs How long to wait first.
 * @returns {void}
 */
function restart(delayMs) {
    generation += 1;
    replace = true;
    clearTimeout(timer);
    timer = setTimeout(poll, delayMs);
    showControls();
}

/** @returns {void} */
export function showLog() {
    restart(0);
}

byId('log-filter').addEventListener('input', () => {
    before = Infinity;
    newerPages = [];
    restart(TYPING_PAUSE_MS);
});
onPress(byId('log-pause'), () => {
    paused = !paused;
    if (paused) {
        showControls();
    } else {
        before = Infinity;
        newerPages = [];
        restart(0);
    }
});
onPress(byId('log-older'), () => {
    paused = true;
    if (!replace) {
        newerPages.push(Number(body.firstChild.dataset.index) + 1);
        before = Number(body.lastChild.dataset.index);
        restart(0);
    }
});
onPress(byId('log-newer'), () => {
    before = newerPages.pop();
    restart(0);
});

// The schema: a list of tables and views, and the columns, indexes and triggers of the chosen one.
//
// While the view is visible, it is read again whenever the applied index has moved. Counting reads whole tables, so the
// view waits at least ten times as long as the last round took.
import {failureNotice, readLocally} from './api.js';
import {COUNT_BOUND, countBounded, countRows} from './counts.js';
import {button, byId, element, notice, tag, update, updateRows} from './dom.js';
import {count, plural} from './format.js';
import {quoteText} from './sql.js';
import {latest} from './status.js';
import {colored} from './text.js';

/** @typedef {{type: string, name: string, tbl_name: string, sql: ?string}} Entry A row of sqlite_schema. */

const INTERVAL_MS = 2000;

/** @type {Entry[]} */
let entries = [];
/** @type {?string} The name of the table or view that is shown. */
let chosen = null;
/** @type {Map<string, string>} What the list says of each table's rows. */
const listedCounts = new Map();

let appliedAtRead = null;
let timer = 0;
let generation = 0; // counts the rounds, so that a late answer can be dropped

/** @returns {HTMLElement[]} The items of the list, and those of the folded one. */
function listItems() {
    return [...document.querySelectorAll('.objects li')];
}

/**
 * @param {string} title The card's heading.
 * @param {...Child} content The rest.
 * @returns {HTMLElement} A card.
 */
function card(title, ...content) {
    return element('section', {class: 'card'}, element('header', {}, element('h3', {}, title)), ...content);
}

/**
 * @param {string} label The table's name for screen readers.
 * @param {string[]} headings The column headings.
 * @param {Array<Child[]>} rows The cells.
 * @returns {HTMLElement} A table that scrolls sideways.
 */
function table(label, headings, rows) {
    return element('div', {'class': 'scroll', 'tabindex': 0, 'role': 'group', 'aria-label': label},
        element('table', {class: 'details'},
            element('thead', {}, element('tr', {}, ...headings.map((text) => element('th', {scope: 'col'}, text)))),
            element('tbody', {}, ...rows.map((row) =>
                element('tr', {}, ...row.map((cell) => element('td', {}, cell)))))));
}

/**
 * @param {?string} text A name or an expression.
 * @returns {HTMLElement} The text, in the font for code.
 */
function code(text) {
    return element('code', {}, text);
}

/**
 * @param {Entry} entry Anything in the schema.
 * @returns {HTMLElement} The statement that created it.
 */
function definition(entry) {
    return element('pre', {class: 'definition text'}, colored(entry.sql || ''));
}

/**
 * @param {Object} column A row of pragma_table_xinfo.
 * @param {Object[]} keys The rows of pragma_foreign_key_list.
 * @returns {Child[]} The column's cells.
 */
function columnCells(column, keys) {
    const references = keys.filter((key) => key.from === column.name)
        .map((key) => tag(`references ${key.table}${key.to ? `(${key.to})` : ''}`));
    return [code(column.name), code(column.type), code(column.dflt_value), element('span', {},
        column.pk > 0 && tag('primary key', 'accent'), column.notnull > 0 && tag('not null'),
        column.hidden > 0 && tag(column.hidden === 1 ? 'hidden' : 'generated'), ...references)];
}

/**
 * @param {Object} index A row of pragma_index_list, with the names of its columns.
 * @returns {Child[]} The index's cells.
 */
function indexCells(index) {
    return [code(index.name), code(index.columns),
        element('span', {}, index.unique > 0 && tag('unique'), index.partial > 0 && tag('partial'))];
}

/**
 * @param {Entry} entry A table or a view.
 * @returns {Promise<Child[]>} The table of its columns, and the card of its indexes if it has any.
 */
async function readDetails(entry) {
    const name = quoteText(entry.name);
    try {
        const [columns, keys, indexes] = await readLocally(
            `SELECT * FROM pragma_table_xinfo(${name})`,
            `SELECT * FROM pragma_foreign_key_list(${name})`,
            `SELECT l.*, (SELECT group_concat(coalesce(i.name, '(expression)'), ', ') FROM pragma_index_info(l.name) i)
                AS columns FROM pragma_index_list(${name}) l ORDER BY l.name`);
        const columnRows = columns.map((column) => columnCells(column, keys));
        const indexRows = indexes.map(indexCells);
        return [
            table('Columns', ['Column', 'Type', 'Default', 'Constraints'], columnRows),
            indexRows.length > 0 && card('Indexes', table('Indexes', ['Index', 'Columns', 'Kind'], indexRows)),
        ];
    } catch (error) {
        return [notice('bad', 'The columns cannot be read', error.message), null];
    }
}

/**
 * @param {string} name A table in the list.
 * @param {number} n How many rows it has.
 * @returns {void}
 */
function showListedCount(name, n) {
    listedCounts.set(name, n > COUNT_BOUND ? `${count(COUNT_BOUND)}+` : count(n));
    update(listItems().find((item) => item.dataset.name === name).querySelector('.rows'), listedCounts.get(name));
}

/**
 * @param {Entry} entry The table or view to show.
 * @returns {Promise<void>} Settles when it is shown with its count, or another round has begun.
 */
async function showObject(entry) {
    const mine = generation;
    const [columns, indexes] = await readDetails(entry);
    if (mine !== generation) {
        return;
    }
    const own = entries.filter((other) => other.sql && other.tbl_name.toLowerCase() === entry.name.toLowerCase());
    const triggers = own.filter((other) => other.type === 'trigger');
    const query = new CustomEvent('query', {detail: entry.name});
    const isSame = byId('object').dataset.name === entry.name;
    const rows = element('span', {id: 'object-rows', class: 'muted'}, isSame && byId('object-rows').textContent);
    const header = element('header', {},
        element('div', {class: 'object-name'}, element('h2', {class: 'text'}, entry.name), tag(entry.type), rows),
        button(`Query ${entry.type}`, () => byId('schema').dispatchEvent(query), {class: 'primary'}));
    byId('object').dataset.name = entry.name;
    update(byId('object'),
        element('section', {class: 'card'}, header, columns),
        indexes,
        triggers.length > 0 && card('Triggers', ...triggers.map(definition)),
        card('Definition', definition(entry), ...own.filter((other) => other.type === 'index').map(definition)));
    const n = entry.type === 'table' ? await countRows(entry.name) : null;
    if (mine !== generation) {
        return;
    }
    update(byId('object-rows'), n !== null && plural(n, 'row'));
    if (n !== null) {
        showListedCount(entry.name, n);
    }
}

/** @returns {void} */
function filterList() {
    const wanted = byId('schema-filter').value.trim().toLowerCase();
    for (const item of listItems()) {
        item.hidden = !item.dataset.name.toLowerCase().includes(wanted);
    }
    const [own, shadows] = ['objects', 'shadow-objects']
        .map((id) => byId(id).querySelectorAll('li:not([hidden])').length);
    byId('objects').hidden = own === 0;
    byId('shadows').hidden = shadows === 0;
    byId('objects-empty').hidden = own + shadows > 0;
    update(byId('shadows-title'), plural(shadows, 'shadow table'));
}

/**
 * @param {Entry} entry A table or a view.
 * @returns {HTMLElement} Its item in the list.
 */
function listItem(entry) {
    const item = button(element('span', {class: 'clip'}, entry.name), () => {
        chosen = entry.name;
        showSchema();
    });
    item.append(entry.type === 'view' ? tag('view')
        : element('span', {class: 'rows', title: 'Rows'}, listedCounts.get(entry.name)));
    return element('li', {'data-name': entry.name, 'data-key': `${entry.type} ${entry.name}`}, item);
}

/**
 * @param {string[]} names Tables in the list.
 * @returns {Promise<void>} Settles when they have their counts, or another round has begun.
 */
async function showCounts(names) {
    const mine = generation;
    for await (const [name, n] of countBounded(names)) {
        if (mine !== generation || byId('view-schema').hidden) {
            return;
        }
        showListedCount(name, n);
    }
}

/**
 * @param {Entry[]} objects The tables and views.
 * @param {Set<string>} shadows The names of the tables in which virtual tables keep their data.
 * @returns {Promise<void>} Settles when they are listed, and the chosen one is shown.
 */
async function showObjects(objects, shadows) {
    const own = objects.filter((entry) => !shadows.has(entry.name));
    const shown = objects.find((entry) => entry.name === chosen) || own[0];
    chosen = shown.name;
    updateRows(byId('objects'), own.map(listItem));
    updateRows(byId('shadow-objects'), objects.filter((entry) => shadows.has(entry.name)).map(listItem));
    for (const item of listItems()) {
        item.firstChild.setAttribute('aria-current', String(item.dataset.name === chosen));
    }
    filterList();
    const others = objects.filter((entry) => entry.type === 'table' && entry !== shown);
    await Promise.all([showObject(shown), showCounts(others.map((entry) => entry.name))]);
}

/** @returns {Promise<?ApiError>} Settles when the present schema is shown, or else why it cannot be. */
async function readSchema() {
    const mine = generation;
    const outcome = await readLocally(`SELECT type, name, tbl_name, sql FROM sqlite_schema
        WHERE name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY type, name COLLATE NOCASE`, 'PRAGMA main.table_list')
        .catch((error) => error);
    if (mine !== generation) {
        return null;
    }
    if (outcome instanceof Error) {
        byId('schema').hidden = true;
        update(byId('schema-message'), failureNotice('The schema cannot be shown', outcome, showSchema));
        return outcome;
    }
    [entries] = outcome;
    const shadows = new Set(outcome[1].filter((row) => row.type === 'shadow').map((row) => row.name));
    const objects = entries.filter((entry) => entry.type === 'table' || entry.type === 'view');
    byId('schema').hidden = objects.length === 0;
    if (objects.length === 0) {
        update(byId('schema-message'), element('div', {class: 'card empty'},
            element('strong', {}, 'No tables yet'),
            'Create one in the ', element('a', {href: '#/sql'}, 'SQL editor'), '.'));
        return null;
    }
    update(byId('schema-message'));
    await showObjects(objects, shadows);
    return null;
}

/** @returns {Promise<void>} Settles after one round, which schedules the next. */
async function poll() {
    if (byId('view-schema').hidden) {
        return;
    }
    const mine = generation;
    const started = performance.now();
    const applied = latest.report && !latest.error ? latest.report.status.index : null;
    if ((applied === null || applied !== appliedAtRead) && !document.hidden) {
        const error = await readSchema();
        if (mine !== generation || (error && error.kind === 'denied')) {
            return; // asking again could prompt for a login again
        }
        appliedAtRead = error ? null : applied;
    }
    timer = setTimeout(poll, Math.max(INTERVAL_MS, 10 * (performance.now() - started)));
}

/** @returns {void} */
export function showSchema() {
    generation += 1;
    appliedAtRead = null;
    clearTimeout(timer);
    poll();
}

byId('schema-filter').addEventListener('input', filterList);

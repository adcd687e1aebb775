// The schema: a list of tables and views, and the columns, indexes and triggers of the chosen one.
import {failureNotice, readLocally} from './api.js';
import {COUNT_BOUND, countBounded, countRows} from './counts.js';
import {button, byId, element, notice, tag, update} from './dom.js';
import {count, plural} from './format.js';
import {quoteName, quoteText} from './sql.js';
import {colored} from './text.js';

/** @typedef {{type: string, name: string, tbl_name: string, sql: ?string}} Entry A row of sqlite_schema. */

/** @type {Entry[]} */
let entries = [];
/** @type {?Entry} */
let chosen = null;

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
 * @param {Entry} entry The table or view to show.
 * @returns {Promise<void>} Settles when it is shown, or another one has been chosen.
 */
async function choose(entry) {
    chosen = entry;
    for (const item of listItems()) {
        item.firstChild.setAttribute('aria-current', String(item.dataset.name === entry.name));
    }
    const [columns, indexes] = await readDetails(entry);
    if (chosen !== entry) {
        return;
    }
    const own = entries.filter((other) => other.sql && other.tbl_name.toLowerCase() === entry.name.toLowerCase());
    const triggers = own.filter((other) => other.type === 'trigger');
    const query = new CustomEvent('query', {detail: `SELECT * FROM ${quoteName(entry.name)} LIMIT 100;`});
    const rows = element('span', {class: 'muted'});
    const header = element('header', {},
        element('div', {class: 'object-name'}, element('h2', {class: 'text'}, entry.name), tag(entry.type), rows),
        button(`Query ${entry.type}`, () => byId('schema').dispatchEvent(query), {class: 'primary'}));
    byId('object').replaceChildren(...[
        element('section', {class: 'card'}, header, columns),
        indexes,
        triggers.length > 0 && card('Triggers', ...triggers.map(definition)),
        card('Definition', definition(entry), ...own.filter((other) => other.type === 'index').map(definition)),
    ].filter(Boolean));
    const n = entry.type === 'table' ? await countRows(entry.name) : null;
    update(rows, n !== null && plural(n, 'row'));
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
    const item = button(element('span', {class: 'clip'}, entry.name), () => choose(entry));
    item.append(entry.type === 'view' ? tag('view') : element('span', {class: 'rows', title: 'Rows'}));
    return element('li', {'data-name': entry.name}, item);
}

/** @returns {Promise<void>} Settles when the tables in the list have their counts, or the list has been replaced. */
async function showCounts() {
    const places = new Map([...document.querySelectorAll('.objects .rows')]
        .map((place) => [place.closest('li').dataset.name, place]));
    for await (const [name, n] of countBounded([...places.keys()])) {
        if (!places.get(name).isConnected || byId('view-schema').hidden) {
            return;
        }
        update(places.get(name), n > COUNT_BOUND ? `${count(COUNT_BOUND)}+` : count(n));
    }
}

/** @returns {Promise<void>} Settles when the present schema is shown. */
export async function showSchema() {
    let shadows; // in which virtual tables keep their data
    try {
        [entries, shadows] = await readLocally(`SELECT type, name, tbl_name, sql FROM sqlite_schema
            WHERE name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY type, name COLLATE NOCASE`, 'PRAGMA main.table_list');
        shadows = new Set(shadows.filter((row) => row.type === 'shadow').map((row) => row.name));
    } catch (error) {
        byId('schema').hidden = true;
        byId('schema-message').replaceChildren(failureNotice('The schema cannot be shown', error, showSchema));
        return;
    }
    const objects = entries.filter((entry) => entry.type === 'table' || entry.type === 'view');
    byId('schema').hidden = objects.length === 0;
    if (objects.length === 0) {
        byId('schema-message').replaceChildren(element('div', {class: 'card empty'},
            element('strong', {}, 'No tables yet'),
            'Create one in the ', element('a', {href: '#/sql'}, 'SQL editor'), '.'));
        return;
    }
    byId('schema-message').replaceChildren();
    byId('objects').replaceChildren(...objects.filter((entry) => !shadows.has(entry.name)).map(listItem));
    byId('shadow-objects').replaceChildren(...objects.filter((entry) => shadows.has(entry.name)).map(listItem));
    filterList();
    const first = objects.find((entry) => chosen && entry.name === chosen.name) ||
        objects.find((entry) => !shadows.has(entry.name));
    await Promise.all([choose(first), showCounts()]);
}

byId('schema-filter').addEventListener('input', filterList);

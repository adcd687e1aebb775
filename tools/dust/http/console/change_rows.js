// An event of the change feed, as rows of a table.
import {element, tag} from './dom.js';
import {MAX_EVENT_LENGTH, parseEvent} from './feed.js';
import {moment, plural, size} from './format.js';
import {colored, expandable, shorten} from './text.js';

const NAME_SHOWN = 80;
const TEXT_SHOWN = 80;
const SQL_SHOWN = 240;
const COLUMNS_SHOWN = 30;
const TONES = {insert: 'good', update: 'accent', delete: 'bad'};

/**
 * @param {null|string|string[]|{base64: string}} value A SQL value, as parseEvent gives it.
 * @returns {Child[]} It, in a form that shows its type.
 */
function shownValue(value) {
    if (value === null) {
        return [tag('NULL')];
    }
    if (typeof value === 'string') {
        return value === '' ? [tag('empty text')]
            : [element('span', {class: 'sql-string'}, ...expandable(value, TEXT_SHOWN))];
    }
    return [Array.isArray(value) ? element('span', {class: 'sql-number'}, value[0])
        : tag(`blob, ${size(Math.floor(value.base64.replace(/=+$/, '').length * 3 / 4))}`)];
}

/**
 * @param {...Object} versions A row's values by column; for an update, those before and after it.
 * @returns {Child[]} Its columns. Of an update, only those that have changed.
 */
function shownColumns(...versions) {
    const [first, second] = versions.map((values) => new Map(Object.entries(values)));
    const names = [...(second || first).keys()].filter((name) =>
        !second || JSON.stringify(first.get(name)) !== JSON.stringify(second.get(name)));
    const columns = names.slice(0, COLUMNS_SHOWN).map((name) => element('span', {class: 'column'},
        element('span', {class: 'muted text'}, shorten(name, NAME_SHOWN)), ' ',
        ...(first.has(name) ? shownValue(first.get(name)) : []),
        ...(second ? [' → ', ...shownValue(second.get(name))] : [])));
    return [...columns, names.length > COLUMNS_SHOWN && tag(plural(names.length - COLUMNS_SHOWN, 'more column'))];
}

/**
 * @param {{index: string[], time: ?string, merged: ?boolean}} event The transaction.
 * @param {?string} table The table's name.
 * @param {HTMLElement} kind What has happened.
 * @param {Child[]} key The row's key.
 * @param {Child[]} details The values, or a text.
 * @returns {HTMLElement} A row of the table.
 */
function tableRow({index, time, merged}, table, kind, key, details) {
    return element('tr', {},
        element('td', {'class': 'number', 'data-label': 'Index'}, index[0]),
        element('td', {}, time && element('time', {datetime: time, title: time}, moment(time)),
            merged && ' ', merged && tag('merged', 'warn')),
        element('td', {}, table && element('span', {class: 'text name'}, shorten(table, NAME_SHOWN))),
        element('td', {}, kind),
        element('td', {class: 'key'}, ...key),
        element('td', {}, ...details));
}

/**
 * @param {Object} event The transaction.
 * @param {Object} change One of its changes. That of a virtual table's own storage has no values.
 * @returns {HTMLElement} Its row in the table.
 */
function changeRow(event, change) {
    const versions = [change.before, change.after].filter(Boolean);
    return tableRow(event, change.table, tag(change.op, TONES[change.op]), shownColumns(change.key || {}),
        versions.length > 0 ? shownColumns(...versions) : [tag('no values')]);
}

/**
 * @param {Object} event The transaction.
 * @param {Object} change One of its changes of the schema.
 * @returns {HTMLElement} Its row in the table.
 */
function schemaRow(event, change) {
    return tableRow(event, change.table, tag(`${change.op} ${change.type}`, 'warn'), [],
        expandable(change.after || change.before || change.name, SQL_SHOWN, colored));
}

/**
 * @param {Message} message An event.
 * @param {number} most How many rows are wanted.
 * @returns {HTMLElement[]} Its last changes, the last one first.
 */
export function changeRows({id, data}, most) {
    if (data === '') {
        return [tableRow({index: id.split('-')}, null, tag('too large', 'warn'), [],
            [`The console shows events of up to ${size(MAX_EVENT_LENGTH)}. Use “dust changes” to see this one.`])];
    }
    const event = parseEvent(data);
    const rows = [
        ...event.schema.slice(-most).map((change) => schemaRow(event, change)),
        ...event.changes.slice(-most).map((change) => changeRow(event, change)),
    ].slice(-most).reverse();
    if (event.error) {
        rows.unshift(tableRow(event, null, tag('error', 'bad'), [], expandable(event.error, SQL_SHOWN)));
    }
    return rows;
}

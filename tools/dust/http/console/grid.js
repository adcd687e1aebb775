// The rows of a result, one page at a time.
import {WholeReal} from './api.js';
import {button, element, setEnabled, tag} from './dom.js';
import {count, size} from './format.js';
import {quoteBlob} from './sql.js';
import {MAX_SHOWN, expandable, shorten} from './text.js';

export const ROWS_PER_PAGE = 100;
const CELLS_PER_PAGE = 4000;
const TEXT_SHOWN = 120;
const BYTES_SHOWN = 32;
const NUMERAL = /^\s*[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?\s*$/i;

/**
 * @param {Value} value A value.
 * @returns {boolean} Whether it is an integer or a real.
 */
function isNumber(value) {
    return typeof value === 'number' || typeof value === 'bigint' || value instanceof WholeReal;
}

/**
 * @param {Value} value A value.
 * @returns {Child[]} The content of its cell. Labels set NULL, empty text and blobs apart from any text, and text
 *     apart from a number.
 */
function content(value) {
    if (value === null) {
        return [tag('NULL')];
    }
    if (value === '') {
        return [tag('empty text')];
    }
    if (Array.isArray(value)) {
        const literal = quoteBlob(value.slice(0, MAX_SHOWN / 2));
        return [tag(`blob, ${size(value.length)}`), ' ', ...expandable(literal, "x''".length + 2 * BYTES_SHOWN)];
    }
    if (typeof value !== 'string') {
        return [String(value)];
    }
    const isNumeral = value.length <= TEXT_SHOWN && NUMERAL.test(value);
    return [...(isNumeral ? [tag('text'), ' '] : []), ...expandable(value, TEXT_SHOWN)];
}

/**
 * @typedef {Object} Part Where a result lies in a table that is read a page at a time. It has one row more than a page,
 *     unless the table ends there.
 * @property {number} offset How many rows come before it.
 * @property {function(number): void} read Replaces it with the part at another offset.
 */

/**
 * @param {Result} result A result with columns.
 * @param {string} label The grid's name for screen readers.
 * @param {?Part} part Where it lies, unless it is the whole result.
 * @returns {HTMLElement[]} The grid, and a footer that turns the pages if there are several.
 */
export function grid({columns, types = [], values = []}, label, part) {
    const offset = part ? part.offset : 0;
    const pageSize = Math.min(ROWS_PER_PAGE, Math.ceil(CELLS_PER_PAGE / columns.length));
    const sample = values.slice(0, pageSize);
    const alignments = columns.map((_, i) => (sample.some((row) => isNumber(row[i])) &&
        sample.every((row) => row[i] === null || isNumber(row[i])) ? {class: 'number'} : {}));
    const head = element('tr', {},
        element('th', {'scope': 'col', 'class': 'position number', 'aria-label': 'Row'}, '#'),
        ...columns.map((name, i) => element('th', {scope: 'col', ...alignments[i]},
            element('span', {class: 'text'}, shorten(name, TEXT_SHOWN)),
            types[i] && element('span', {class: 'type'}, types[i]))));
    const body = element('tbody');
    const scroller = element('div', {'class': 'scroll grid', 'tabindex': 0, 'role': 'group', 'aria-label': label},
        element('table', {}, element('thead', {}, head), body));

    let first = 0;
    const range = element('span', {class: 'muted', role: 'status'});
    const turn = (rows) => (part ? part.read(Math.max(offset + rows, 0)) : showPage(first + rows));
    const previous = button('Previous', () => turn(-pageSize), {class: 'push'});
    const next = button('Next', () => turn(pageSize));

    /**
     * @param {number} start The index of the page's first row.
     * @returns {void}
     */
    function showPage(start) {
        const rows = values.slice(start, start + pageSize);
        first = start;
        body.replaceChildren(...rows.map((row, n) => element('tr', {},
            element('td', {class: 'position number'}, String(offset + start + n + 1)),
            ...row.map((value, i) => element('td', alignments[i], ...content(value))))));
        scroller.scrollTop = 0;
        const total = part ? '' : ` of ${count(values.length)}`;
        range.textContent = `${count(offset + start + 1)}–${count(offset + start + rows.length)}${total}`;
        setEnabled(previous, offset + start > 0);
        setEnabled(next, start + pageSize < values.length);
    }

    showPage(0);
    if (values.length === 0 && offset === 0) {
        return [scroller, element('p', {class: 'empty'}, 'The query returned no rows.')];
    }
    const footer = element('footer', {}, values.length > 0 && range, previous, next);
    return values.length > pageSize || offset > 0 ? [scroller, footer] : [scroller];
}

// The rows of a result, one page at a time.
import {button, element, setEnabled, tag} from './dom.js';
import {count, size} from './format.js';
import {quoteBlob} from './sql.js';
import {expandable, shorten} from './text.js';

const ROWS_PER_PAGE = 100;
const CELLS_PER_PAGE = 4000;
const TEXT_SHOWN = 120;
const BYTES_SHOWN = 16;

/**
 * @param {Value} value A value.
 * @returns {boolean} Whether it is an integer or a real.
 */
function isNumber(value) {
    return typeof value === 'number' || typeof value === 'bigint';
}

/**
 * @param {Value} value A value.
 * @returns {Child[]} The content of its cell. Labels set NULL, empty text and blobs apart from any text.
 */
function content(value) {
    if (value === null) {
        return [tag('NULL')];
    }
    if (value === '') {
        return [tag('empty text')];
    }
    if (Array.isArray(value)) {
        const start = quoteBlob(value.slice(0, BYTES_SHOWN));
        return [tag(`blob, ${size(value.length)}`), ' ', value.length > BYTES_SHOWN ? `${start.slice(0, -1)}…` : start];
    }
    return typeof value === 'string' ? expandable(value, TEXT_SHOWN) : [String(value)];
}

/**
 * @param {Result} result A result with columns.
 * @param {string} label The grid's name for screen readers.
 * @returns {HTMLElement[]} The grid, and a footer that turns the pages if there are several.
 */
export function grid({columns, types = [], values = []}, label) {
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
    const previous = button('Previous', () => showPage(first - pageSize), {class: 'push'});
    const next = button('Next', () => showPage(first + pageSize));

    /**
     * @param {number} start The index of the page's first row.
     * @returns {void}
     */
    function showPage(start) {
        const rows = values.slice(start, start + pageSize);
        first = start;
        body.replaceChildren(...rows.map((row, n) => element('tr', {},
            element('td', {class: 'position number'}, String(start + n + 1)),
            ...row.map((value, i) => element('td', alignments[i], ...content(value))))));
        scroller.scrollTop = 0;
        range.textContent = `${count(start + 1)}–${count(start + rows.length)} of ${count(values.length)}`;
        setEnabled(previous, start > 0);
        setEnabled(next, start + pageSize < values.length);
    }

    showPage(0);
    if (values.length === 0) {
        return [scroller, element('p', {class: 'empty'}, 'The query returned no rows.')];
    }
    return values.length > pageSize ? [scroller, element('footer', {}, range, previous, next)] : [scroller];
}

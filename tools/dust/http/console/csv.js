// Saves a result as CSV: RFC 4180, in UTF-8 with a byte order mark, which spreadsheets need to recognize UTF-8.
import {element} from './dom.js';
import {quoteBlob} from './sql.js';

const ROWS_AT_A_TIME = 20000;

// Text that a spreadsheet might take for a formula. Some skip leading spaces, and some accept the full-width signs.
const FORMULA = /^(?:[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20])/;

/**
 * @param {Value} value A value or a column name.
 * @returns {string} Its field. NULL is empty, and text is always quoted, so an empty string differs from NULL.
 */
function field(value) {
    if (typeof value === 'string') {
        return `"${FORMULA.test(value) ? "'" : ''}${value.replace(/"/g, '""')}"`;
    }
    if (Array.isArray(value)) {
        return quoteBlob(value);
    }
    return value === null ? '' : String(value).replace('Infinity', '1e999');
}

/**
 * @param {Array<Value[]>} rows Some rows.
 * @returns {string} Their lines.
 */
function lines(rows) {
    return rows.map((row) => `${row.map(field).join(',')}\r\n`).join('');
}

/**
 * @param {string[]} columns The column names.
 * @param {Array<Value[]>} rows All rows.
 * @returns {Promise<void>} Settles when the browser has been given the file.
 */
export async function downloadCsv(columns, rows) {
    const parts = ['\ufeff', lines([columns])];
    for (let i = 0; i < rows.length; i += ROWS_AT_A_TIME) {
        parts.push(lines(rows.slice(i, i + ROWS_AT_A_TIME)));
        await new Promise((resolve) => setTimeout(resolve)); // lets the page handle input
    }
    const url = URL.createObjectURL(new Blob(parts, {type: 'text/csv;charset=utf-8'}));
    element('a', {href: url, download: 'result.csv'}).click();
    setTimeout(() => URL.revokeObjectURL(url), 60000);
}

// Numbers and times, as people read them.

const WHOLE = new Intl.NumberFormat('en-US', {maximumFractionDigits: 0});
const SHORT = new Intl.NumberFormat('en-US', {maximumSignificantDigits: 3});

/**
 * @param {number|bigint} n A count.
 * @returns {string} For example "12,345".
 */
export function count(n) {
    return WHOLE.format(n);
}

/**
 * @param {number} n A count.
 * @param {string} noun What is counted, in the singular.
 * @returns {string} For example "1 row" or "2 rows".
 */
export function plural(n, noun) {
    return `${count(n)} ${noun}${n === 1 ? '' : 's'}`;
}

/**
 * @param {number} n A measurement.
 * @returns {string} Three significant digits, or all that come before the point.
 */
export function measure(n) {
    return (n >= 1000 ? WHOLE : SHORT).format(n);
}

/**
 * @param {number} bytes A size.
 * @returns {string} For example "1.5 MiB".
 */
export function size(bytes) {
    const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
    const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
    return `${measure(bytes / 1024 ** power)} ${units[power]}`;
}

/**
 * @param {number} ms A length of time.
 * @returns {string} For example "0.25 ms" or "3 min".
 */
export function duration(ms) {
    const [unit, length] = [['h', 3600000], ['min', 60000], ['s', 1000]].find((pair) => ms >= pair[1]) || ['ms', 1];
    return `${measure(ms / length)} ${unit}`;
}

/**
 * @param {string} text A time in ISO 8601, with its zone.
 * @returns {string} The time in the browser's zone, for example "2026-03-01 14:05:09".
 */
export function moment(text) {
    const time = new Date(text);
    const local = new Date(time - time.getTimezoneOffset() * 60000).toJSON(); // null if a clock was far off
    return local ? local.slice(0, 19).replace('T', ' ') : text;
}

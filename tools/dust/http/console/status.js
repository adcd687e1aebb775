// Polls /status once a second. A refusal ends the polling until the user asks again, so that the browser does not
// keep prompting for a login.
import {ApiError, GIVE_UP_MS, call} from './api.js';

const INTERVAL_MS = 1000;
const OVERDUE_MS = 3000;

/**
 * @typedef {Object} Report The object "dust" of /status.
 * @property {string} version The version of dust.
 * @property {Object<string, string|number>} status dust_status.
 * @property {Object<string, number>} metrics dust_metrics.
 * @property {Object[]} members The rows of dust_members.
 * @property {Object[]} archives The rows of dust_archives.
 * @property {Object[]} locks The rows of dust_locks.
 * @property {Object[]} programs The rows of dust_programs.
 * @property {?Object[]} findings What `dust doctor --json` prints.
 */
/**
 * @typedef {Object} Poll What is known of the cluster.
 * @property {?Report} report The last report that arrived.
 * @property {?Date} received When it arrived.
 * @property {?Error} error The ApiError of the last request, if that failed.
 */

/** @type {Poll} */
export const latest = {report: null, received: null, error: null};

const listeners = [];
let timer = 0;
let waiting = false;

/**
 * @param {function(Poll): void} listener Called after every request, and when one is overdue.
 * @returns {void}
 */
export function onStatus(listener) {
    listeners.push(listener);
}

/** @returns {void} */
function reportOverdue() {
    latest.error = new ApiError('unreachable', 'The server did not answer.');
    listeners.forEach((listener) => listener(latest));
}

/**
 * Asks now, and then keeps asking.
 * @returns {Promise<void>} Settles after the first request.
 */
export async function pollStatus() {
    if (waiting) {
        return;
    }
    clearTimeout(timer);
    waiting = true;
    // The first request has no time limit, because the browser may be prompting for a login.
    const overdue = latest.report && setTimeout(reportOverdue, OVERDUE_MS);
    try {
        const report = await call('status?key=dust', 'status', latest.report && AbortSignal.timeout(GIVE_UP_MS));
        latest.report = {status: {}, metrics: {}, members: [], archives: [], locks: [], programs: [], ...report};
        latest.received = new Date();
        latest.error = null;
    } catch (error) {
        latest.error = error;
    }
    clearTimeout(overdue);
    waiting = false;
    if (!latest.error || latest.error.kind !== 'denied') {
        timer = setTimeout(pollStatus, INTERVAL_MS);
    }
    listeners.forEach((listener) => listener(latest));
}

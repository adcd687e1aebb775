// The archives: their table, and what they mean for the cluster's health.
import {byId, element, updateRows} from './dom.js';
import {count, duration, moment} from './format.js';

// The lag at which the manual recommends an alert.
const BEHIND_MS = 60000;

const WORKING = {starting: 'warn', uploading: 'good', standby: 'good'};
const FAILURES = {failing: 'is failing', refused: 'is refused', stopped: 'has stopped'};

/**
 * @param {Object} archive A row of dust_archives.
 * @returns {?Health} Its problem, if it has one.
 */
export function judgeArchive(archive) {
    const name = `The archive ${archive.target}`;
    const lag = `Its newest point is ${duration(archive.lag_ms)} behind this member.`;
    if (!(archive.state in WORKING)) {
        const title = `${name} ${FAILURES[archive.state] || FAILURES.failing}`;
        const detail = archive.state === 'stopped' ? 'Its archiver has ended or hangs. Start it again.'
            : archive.last_error || lag;
        return {tone: 'bad', label: 'Archive failing', title, detail};
    }
    if (archive.state === 'starting') {
        return {tone: 'warn', label: 'Archive starting'};
    }
    return archive.lag_ms > BEHIND_MS ? {tone: 'warn', label: 'Archive behind', title: `${name} is behind`, detail: lag}
        : null;
}

/**
 * @param {Object} archive A row of dust_archives.
 * @returns {HTMLElement} Its row in the table.
 */
function archiveRow(archive) {
    const tone = WORKING[archive.state] || 'bad';
    const state = archive.state.charAt(0).toUpperCase() + archive.state.slice(1);
    const errors = count(archive.errors) +
        (archive.last_error_time ? `, last at ${moment(archive.last_error_time)}` : '');
    return element('tr', {'data-key': archive.target, 'class': tone === 'bad' ? 'down' : ''},
        element('td', {}, element('span', {class: 'mono text'}, archive.target)),
        element('td', {}, element('span', {class: `state ${tone}`}, state)),
        element('td', {'class': 'number', 'data-label': 'Lag'}, duration(archive.lag_ms)),
        element('td', {'class': 'number', 'data-label': 'Index'}, count(archive.archived_index)),
        element('td', {'data-label': 'Snapshot'}, archive.snapshot_time ? moment(archive.snapshot_time) : '–'),
        element('td', {'data-label': 'Errors'}, element('span', {title: archive.last_error || ''}, errors)));
}

/**
 * @param {Object[]} archives The rows of dust_archives.
 * @returns {void}
 */
export function showArchives(archives) {
    updateRows(byId('archives'), archives.map(archiveRow));
    byId('archives-table').hidden = archives.length === 0;
    byId('archives-empty').hidden = archives.length > 0;
}

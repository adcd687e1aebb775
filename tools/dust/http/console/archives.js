// The table of the archives.
import {byId, element, updateRows} from './dom.js';
import {count, duration, moment} from './format.js';

const WORKING = {starting: 'warn', uploading: 'good', standby: 'good'};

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

// The overview: key figures, the members, the charts and recent events.
import {failureNotice} from './api.js';
import {showArchives} from './archives.js';
import {Chart} from './chart.js';
import {chosen} from './databases.js';
import {byId, element, prose, update, updateRows} from './dom.js';
import {count, duration, measure, moment, plural, size} from './format.js';
import {countVoters, showMembers} from './members.js';
import {pollStatus} from './status.js';

const EVENT_NAMES = ['last_error', 'error_1', 'error_2', 'error_3', 'error_4'];

const rate = new Chart(byId('chart-rate'), (value) => `${measure(value)}/s`, 'Waiting for data');
const latency = new Chart(byId('chart-latency'), duration, 'No writes on this member lately');

/** @type {?{time: number, host: number, metrics: Object<string, number>}} The counters at the previous poll. */
let previous = null;

/**
 * Adds the change of the counters since the previous poll. A failed poll or a restart of the member leaves a gap.
 * @param {?Report} report The new report, or null if none came.
 * @returns {void}
 */
function extendCharts(report) {
    const time = performance.now();
    const now = report && {time, host: report.status.host_pid, metrics: report.metrics};
    const comparable = now && previous && now.host === previous.host && now.metrics.applied >= previous.metrics.applied;
    const [applied, commits, us] = ['applied', 'commit_count', 'commit_us_sum'].map((name) =>
        (comparable ? Number(now.metrics[name]) - Number(previous.metrics[name]) : 0));
    rate.add({time, value: comparable ? applied * 1000 / (time - previous.time) : null});
    latency.add({time, value: commits > 0 && us >= 0 ? us / commits / 1000 : null});
    previous = now;
}

/**
 * @param {Report} report What the member reports.
 * @returns {void}
 */
function showFigures({status, members}) {
    const voters = countVoters(members);
    const figures = {
        leader: status.leader || 'None',
        term: `Term ${status.term}`,
        voters: voters.all > 0 ? `${voters.up} of ${voters.all}` : 'Unknown',
        majority: voters.all > 0 && `Writes need ${voters.majority}`,
        index: count(status.index),
        checkpoint: `Checkpoint at ${count(status.checkpointed_index)}`,
        size: size(status.pages * status.page_size),
        pages: `${plural(status.pages, 'page')} of ${size(status.page_size)}`,
    };
    if ('databases' in status) {
        figures.size = chosen.row ? size(chosen.row.bytes || 0) : '–';
        figures.pages = `${plural(status.databases, 'database')}, ${count(status.databases_awake)} awake`;
    }
    byId('files').hidden = !('files' in status);
    if ('files' in status) {
        const lag = status.files_lag_ms > 0 ? `${duration(status.files_lag_ms)} behind` : 'no lag';
        figures.files = size(status.files_bytes);
        figures['files-lag'] = `${plural(status.files, 'file')}, ${lag}`;
    }
    Object.entries(figures).forEach(([name, text]) => update(byId(`tile-${name}`), text));
    byId('tile-leader').className = status.leader ? '' : 'bad';
    byId('tile-voters').classList.toggle('warn', voters.up < voters.all);
    byId('tile-voters').classList.toggle('bad', voters.up < voters.majority);
}

/**
 * @param {Object<string, string|number>} status dust_status, whose events each begin with their time.
 * @returns {void}
 */
function showEvents(status) {
    const events = [...new Set(EVENT_NAMES.map((name) => status[name]).filter(Boolean))];
    byId('events-card').hidden = events.length === 0;
    updateRows(byId('events'), events.map((event) => {
        const time = event.split(' ', 1)[0];
        return element('li', {'data-key': event},
            element('time', {datetime: time}, moment(time)),
            element('span', {class: 'text'}, prose(event.slice(time.length + 1))));
    }));
}

/**
 * @param {Poll} poll The outcome of the last request.
 * @returns {void}
 */
export function showOverview({report, error}) {
    const denied = Boolean(error) && error.kind === 'denied';
    update(byId('overview-error'), denied && failureNotice('The status cannot be shown', error, pollStatus));
    document.querySelectorAll('.needs-status').forEach((part) => part.toggleAttribute('hidden', denied));
    byId('overview').classList.toggle('outdated', Boolean(error));
    update(byId('members-note'), error ? 'Out of date' : 'As this member sees them');
    extendCharts(error ? null : report);
    if (!error && 'index' in report.status) {
        showFigures(report);
        showMembers(report);
        showArchives(report.archives);
        showEvents(report.status);
    }
}

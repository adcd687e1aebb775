// The state of the cluster in a word and a sentence, shown above every view and in the page's title.
import {judgeArchive} from './archives.js';
import {byId, notice, update} from './dom.js';
import {consoleLink, countVoters} from './members.js';

/**
 * @typedef {Object} Health
 * @property {string} tone good, warn, bad, or empty if nothing is known.
 * @property {string} label A word or two.
 * @property {string} [title] The banner's headline, if something is wrong.
 * @property {string} [detail] The rest of the banner.
 */

/**
 * @param {Report} report What the member reports.
 * @returns {?Health} The worst of its problems, apart from the archives.
 */
function judgeCluster({status, members}) {
    const voters = countVoters(members);
    const tally = `${voters.up} of ${voters.all} voters ${voters.up === 1 ? 'is' : 'are'} up`;
    const down = members.filter((member) => member.state === 'down').map((member) => member.address);
    if (status.failure || ['recovering', 'failed', 'stopped'].includes(status.role)) {
        const detail = status.failure || `Its state is “${status.role}”.`;
        return {tone: 'bad', label: 'Offline', title: 'This member is offline', detail};
    }
    if (!status.leader) {
        const detail = `Writes are not possible until a majority of the voters (${voters.majority} of ${voters.all}) ` +
            'elects one.';
        return {tone: 'bad', label: 'No leader', title: 'The cluster has no leader', detail};
    }
    if (down.length > 0) {
        const title = `${down.join(', ')} ${down.length === 1 ? 'is' : 'are'} down`;
        const detail = `${tally}, and writes need ${voters.majority}. The leader is ${status.leader}.`;
        return {tone: voters.up < voters.majority ? 'bad' : 'warn', label: 'Degraded', title, detail};
    }
    return status.caught_up ? null : {tone: 'warn', label: 'Catching up'};
}

/**
 * @param {Report} report What the member reports.
 * @returns {Health[]} Its problems with the worst first, or else that it is healthy.
 */
function judgeReport(report) {
    const problems = [judgeCluster(report), ...report.archives.map(judgeArchive)].filter(Boolean);
    problems.sort((a, b) => Number(b.tone === 'bad') - Number(a.tone === 'bad'));
    return problems.length > 0 ? problems : [{tone: 'good', label: 'Healthy'}];
}

/**
 * @param {Poll} poll The outcome of a request that has failed.
 * @returns {Health} What to show.
 */
function judgeFailure({received, error}) {
    if (error.kind === 'denied') {
        return {tone: '', label: 'Status unknown'};
    }
    const since = received ? ` The status shown is from ${received.toLocaleTimeString()}.` : '';
    if (error.kind === 'unreachable') {
        const title = `No connection to ${location.host}`;
        return {tone: 'bad', label: 'Disconnected', title, detail: `The console keeps trying.${since}`};
    }
    return {tone: 'bad', label: 'Unavailable', title: 'This member reports no status', detail: error.message + since};
}

/**
 * @param {Poll} poll The outcome of the last request.
 * @returns {void}
 */
export function showHealth(poll) {
    const all = poll.error ? [judgeFailure(poll)] : judgeReport(poll.report);
    const [health] = all;
    const others = poll.error && poll.report ? poll.report.members.filter((member) => !member.is_self) : [];
    const links = others.map((member) => consoleLink(member, 'Open '));
    byId('health').className = `state ${health.tone}`;
    update(byId('health'), health.label);
    update(byId('banner'), ...all.map(({tone, title, detail}) => title && notice(tone, title, detail, ...links)));
    update(byId('self'), poll.report && poll.report.status.address);
    document.title = `${health.title ? `${health.label} · ` : ''}dust · ${location.host}`;
}

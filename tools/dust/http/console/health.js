// The findings of `dust doctor`: the worst in a word, the problems above every view, and the advice in the overview.
import {byId, element, notice, prose, update} from './dom.js';
import {consoleLink} from './members.js';

/**
 * @typedef {Object} Health
 * @property {string} tone good, warn, bad, or empty if nothing is known.
 * @property {string} label A word or two.
 * @property {string} [title] The banner's headline, if something is wrong.
 * @property {string} [detail] The rest of the banner.
 * @property {string} [command] What mends it.
 */

const TONES = {critical: 'bad', warning: 'warn', advice: ''};
const LABELS = new Map([['offline', 'Offline'], ['no_leader', 'No leader'], ['catching_up', 'Catching up'],
    ['member_down', 'Degraded'], ['member_slow', 'Degraded'], ['archive_failing', 'Archive failing'],
    ['archive_starting', 'Archive starting'], ['archive_behind', 'Archive behind']]);

/**
 * @param {Object} finding One of the report's findings.
 * @returns {Health} What to show.
 */
function describe({level, check, problem, advice, command}) {
    return {tone: TONES[level], label: LABELS.get(check) || 'At risk', title: problem, detail: advice, command};
}

/**
 * @param {Report} report What the member reports.
 * @returns {Health[]} Its problems with the worst first, or else that it is healthy.
 */
function judgeReport({findings}) {
    if (!findings) {
        return [{tone: '', label: 'Status unknown'}];
    }
    const problems = findings.filter(({level}) => level !== 'advice').map(describe);
    return problems.length > 0 ? problems : [{tone: 'good', label: 'Healthy'}];
}

/**
 * @param {Health} health What to show.
 * @param {HTMLElement[]} links Other consoles.
 * @returns {?HTMLElement} Its box, if it has a headline.
 */
function box({tone, title, detail, command}, links = []) {
    const remedy = command && element('code', {class: 'text'}, command);
    return title ? notice(tone, prose(title), prose(detail || ''), remedy, ...links) : null;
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
    const advice = ((!poll.error && poll.report.findings) || []).filter(({level}) => level === 'advice');
    byId('health').className = `state ${health.tone}`;
    update(byId('health'), health.label);
    update(byId('banner'), ...all.map((one) => box(one, links)));
    update(byId('advice'), ...advice.map((finding) => box(describe(finding))));
    update(byId('self'), poll.report && poll.report.status.address);
    document.title = `${health.title ? `${health.label} · ` : ''}dust · ${location.host}`;
}

// The table of members.
import {DATABASE, callForText} from './api.js';
import {button, byId, element, notice, pressedOnce, prose, tag, update, updateRows} from './dom.js';
import {count, duration} from './format.js';

const STATES = {up: ['Up', 'good'], down: ['Down', 'bad']};

let isHandingOver = false;

/**
 * @param {Object[]} members The rows of dust_members.
 * @returns {{all: number, up: number, majority: number}} How many voters there are, are up, and are needed.
 */
export function countVoters(members) {
    const voters = members.filter((member) => member.role === 'voter');
    const up = voters.filter((member) => member.state === 'up').length;
    return {all: voters.length, up, majority: Math.floor(voters.length / 2) + 1};
}

/**
 * @param {Object} member A row of dust_members.
 * @param {string} [prefix] Text before the address.
 * @returns {?HTMLElement} A link to its console for the same database, if it has announced an HTTP address.
 */
export function consoleLink(member, prefix = '') {
    const match = /^https?:\/\/([^/?#@\\\s][^?#@\\\s]*?)\/?$/.exec(member.http || '');
    const choice = DATABASE === null ? '' : `?database=${encodeURIComponent(DATABASE)}`;
    return match && element('a', {href: `${match[0].replace(/\/$/, '')}/console/${choice}`}, prefix + match[1]);
}

/**
 * @param {Object} member A row of dust_members.
 * @returns {Promise<void>} Settles when it leads, or the page says what is known.
 */
async function makeLeader({id, address}) {
    if (isHandingOver) {
        return;
    }
    isHandingOver = true;
    update(byId('leader-error'), notice('', 'Handing over', `${address} is to lead.`));
    try {
        await callForText('leader?wait', 'leader-ops', {id: String(id)});
        update(byId('leader-error'));
    } catch (error) {
        // This route also answers 503 if the transfer has begun, and is not confirmed in time.
        const isRefused = error.didNothing && error.status !== 503;
        update(byId('leader-error'), isRefused ? notice('bad', 'Leadership was not handed over', prose(error.message))
            : notice('warn', 'The handover is not confirmed. The table shows who leads', prose(error.message)));
    }
    isHandingOver = false;
}

/**
 * @param {Object} member A row of dust_members.
 * @returns {?HTMLElement} A button, if it can take over as leader.
 */
function leaderButton(member) {
    const canLead = member.role === 'voter' && member.state === 'up' && !member.is_leader;
    return canLead ? pressedOnce(button('Make leader', () => makeLeader(member), {class: 'link'})) : null;
}

/**
 * @param {Object} member A row of dust_members.
 * @param {Object<string, string|number>} status dust_status.
 * @returns {?HTMLElement} A mark, if the member holds the write lock. Of another member, only the write lease is
 *     known, which stays with the last writer while nobody writes.
 */
function lockMark(member, status) {
    if (member.is_self && status.turn_process) {
        return tag(`write lock: process ${status.turn_process}, for ${duration(status.turn_age_ms)}`);
    }
    return !member.is_self && String(member.id) === String(status.turn_holder) ? tag('latest writer') : null;
}

/**
 * @param {Object} program A row of dust_programs.
 * @returns {HTMLElement} A mark with its state and its restarts.
 */
function programMark({name, state, restarts}) {
    const detail = restarts ? `, ${count(restarts)} restart${restarts === 1 ? '' : 's'}` : '';
    return tag(`${name || 'program'}: ${state}${detail}`);
}

/**
 * @param {Object} member A row of dust_members.
 * @param {Report} report What this member reports.
 * @returns {HTMLElement} Its row in the table.
 */
function memberRow(member, {status, locks, programs}) {
    const own = programs.filter((program) => program.member === member.id);
    const held = locks.filter((lock) => lock.member === member.id);
    const [state, tone] = STATES[member.state] || ['Unknown', ''];
    const role = member.role.charAt(0).toUpperCase() + member.role.slice(1);
    const heard = !member.is_self && typeof member.last_contact_ms === 'number';
    // A new leader reports a match index of 0 for a member that has not answered it yet.
    const lag = member.match_index ? count(member.lag) : '–';
    return element('tr', {'data-key': member.id, 'class': member.state === 'down' ? 'down' : ''},
        element('td', {}, element('span', {class: 'mono'}, member.address), member.is_self && tag('this member'),
            lockMark(member, status), ...held.map((lock) => tag(`lock ${lock.name}: ${lock.state}`, 'accent')),
            ...own.map(programMark)),
        element('td', {}, element('span', {class: `state ${tone}`}, state)),
        element('td', {}, member.is_leader ? tag('Leader', 'accent') : role),
        element('td', {'class': 'number', 'data-label': 'Lag'}, lag),
        element('td', {'class': 'number', 'data-label': 'Contact'}, heard ? duration(member.last_contact_ms) : '–'),
        element('td', {'class': 'number', 'data-label': 'ID'}, String(member.id)),
        element('td', {'data-label': 'Version'}, member.version || '–'),
        element('td', {'data-label': 'Console'}, consoleLink(member) || '–'),
        element('td', {}, leaderButton(member)));
}

/**
 * @param {Report} report What this member reports.
 * @returns {void}
 */
export function showMembers(report) {
    updateRows(byId('members'), report.members.map((member) => memberRow(member, report)));
    byId('members-empty').hidden = report.members.length > 0;
}

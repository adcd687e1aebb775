// What the editor's statements returned: a card for each.
import {downloadCsv} from './csv.js';
import {button, byId, element, notice, prose} from './dom.js';
import {duration, plural} from './format.js';
import {ROWS_PER_PAGE, grid} from './grid.js';
import {OUTCOME_LOST, fates} from './outcomes.js';
import {isQuery} from './sql.js';
import {colored, shorten} from './text.js';

const CARDS_AT_A_TIME = 20;
const LABELS = {undone: 'Rolled back', skipped: 'Not run', dropped: 'Not committed', unknown: 'Outcome unknown'};
const CHECK_FIRST = 'The statements may have been committed, or may still be. Check before you run them again.';
const READ_STALE = 'To read this member’s own copy, set Consistency to “Stale (no leader needed)”.';

/**
 * @typedef {Object} Step A statement of the script.
 * @property {string} sql Its text.
 * @property {Fate} fate What has become of it.
 * @property {Result} result Its result, which is empty if it has none.
 * @property {Part} [part] Where its rows lie, if they are a part of a table.
 */

/**
 * @param {Step} step A statement that has not failed.
 * @returns {string} What it did.
 */
function outcome({sql, fate, result, part}) {
    if (fate !== 'done') {
        return LABELS[fate];
    }
    if (result.columns) {
        return part ? 'Run it to get all rows at once' : plural((result.values || []).length, 'row');
    }
    // After other statements, rows_affected repeats an earlier count.
    return /^(INSERT|UPDATE|DELETE|REPLACE|WITH)\b/i.test(sql) ? `${plural(result.rows_affected || 0, 'row')} changed`
        : 'Done';
}

/**
 * @param {Step} step The statement.
 * @param {number} number Its position in the script, from 1.
 * @returns {HTMLElement} Its card.
 */
function card(step, number) {
    const {sql, fate, result, part} = step;
    const header = element('header', {}, element('code', {class: 'clip'}, colored(shorten(sql, 300))));
    const section = element('section', {'class': 'card result', 'aria-label': `Statement ${number}`}, header);
    if (fate === 'failed') {
        section.append(notice('bad', 'Error', result.error));
        return section;
    }
    const time = result.time ? ` · ${duration(result.time * 1000)}` : '';
    header.append(element('span', {class: 'muted'}, outcome(step) + time));
    if (result.columns && !part) {
        header.append(button('Download CSV', () => downloadCsv(result.columns, result.values || [])));
    }
    if (result.columns) {
        section.append(...grid(result, `Rows of statement ${number}`, part));
    }
    return section;
}

/**
 * @param {Step[]} steps The statements.
 * @param {number} start The index of the first one to add to the page.
 * @returns {HTMLElement[]} The cards that were added.
 */
function appendCards(steps, start) {
    const end = start + CARDS_AT_A_TIME;
    const cards = steps.slice(start, end).map((step, i) => card(step, start + i + 1));
    byId('results').append(...cards);
    if (end < steps.length) {
        const more = button(`Show more (${plural(steps.length - end, 'statement')} left)`, () => {
            const [next] = appendCards(steps, end);
            next.tabIndex = -1;
            next.focus();
            more.remove();
        });
        byId('results').append(more);
    }
    return cards;
}

/**
 * @param {string} tone warn or bad.
 * @param {string} title What happened.
 * @param {string} detail The cause or the remedy.
 * @returns {void}
 */
export function showProblem(tone, title, detail) {
    byId('results').replaceChildren(notice(tone, title, prose(detail)));
    byId('sql-summary').textContent = `${title}. ${detail}`;
}

/**
 * @param {string} cause Why there is no answer to statements that may write.
 * @returns {void}
 */
export function showUnknown(cause) {
    showProblem('warn', 'The outcome is unknown', `${CHECK_FIRST} ${cause}`);
}

/**
 * @param {string} error Why the server has run nothing.
 * @param {boolean} mayWrite Whether the statements may write.
 * @returns {void}
 */
function showRefusal(error, mayWrite) {
    const hasOwnCopy = !mayWrite && /^(leader not found|stale read)/.test(error);
    showProblem('bad', 'Nothing was run', hasOwnCopy ? `${error}. ${READ_STALE}` : error);
}

/**
 * @param {ApiError} error Why there are no results.
 * @param {boolean} mayWrite Whether the statements may write.
 * @param {boolean} isCanceled Whether the user has ended the wait.
 * @returns {void}
 */
export function showFailure(error, mayWrite, isCanceled) {
    if (error.kind === 'denied') {
        showProblem('warn', 'SQL cannot be run', error.message);
    } else if (error.didNothing) {
        showRefusal(error.message, mayWrite);
    } else if (error.kind === 'large') {
        showProblem('warn', 'The result is too large', mayWrite ? `${error.message} ${CHECK_FIRST}` : error.message);
    } else if (mayWrite) {
        showUnknown(isCanceled ? 'Canceled before the server answered.' : error.message);
    } else if (isCanceled) {
        showProblem('warn', 'Canceled', 'A query changes nothing.');
    } else {
        showProblem('bad', 'The query failed', error.message);
    }
}

/** @returns {void} */
export function showRunning() {
    byId('results').replaceChildren(element('div', {class: 'card empty'}, 'Running…'));
    byId('sql-summary').textContent = 'Running';
}

/**
 * @param {Step[]} steps A script in which something has gone wrong.
 * @param {string} mode As for fates.
 * @returns {string} How much of it stands.
 */
function headline(steps, mode) {
    const [done, failed] = ['done', 'failed'].map((fate) => steps.filter((step) => step.fate === fate));
    if (mode === '' && done.length + failed.length === steps.length) {
        return `${failed.length} of ${steps.length} statements failed`;
    }
    // Outside a transaction, a failed statement with OR FAIL keeps its earlier rows.
    const isAlone = (step, i) => step.fate === 'failed' && (i === 0 || steps[i - 1].fate !== 'undone');
    const mayStand = done.some(({sql}) => !isQuery(sql)) || (mode !== 'transaction' && steps.some(isAlone));
    return mayStand ? 'The script stopped partway' : 'Nothing was committed';
}

/**
 * @param {string[]} statements The statements that were sent.
 * @param {{results: Result[], error: ?string}} response The server's answer.
 * @param {string} mode As for fates.
 * @returns {void}
 */
export function showResults(statements, response, mode) {
    const {results, error} = response;
    if (error && results.length === 0 && statements.every(isQuery)) {
        showRefusal(error, false);
        return;
    }
    const steps = fates(statements, response, mode)
        .map((fate, i) => ({sql: statements[i], fate, result: results[i] || {}}));
    const failed = steps.findIndex(({fate}) => fate === 'failed');
    byId('results').replaceChildren();
    if (error === OUTCOME_LOST) {
        showUnknown('The member could not learn whether a majority has the commit.');
    } else if (failed >= 0 && steps.length > 1) {
        showProblem('bad', headline(steps, mode), `Statement ${failed + 1}: ${results[failed].error}`);
    } else if (error) {
        showProblem('bad', headline(steps, mode), error);
    } else if (failed >= 0) {
        byId('sql-summary').textContent = `Error: ${results[0].error}`;
    } else {
        byId('sql-summary').textContent = steps.length === 1 ? outcome(steps[0])
            : `${plural(steps.length, 'statement')} ran`;
    }
    appendCards(steps, 0);
}

/**
 * @param {string} query A table's query.
 * @param {{results: Result[], error: ?string}} response The server's answer for a part of it.
 * @param {Part} part Which part.
 * @param {?string} pressed The label of the button that has asked for it. Its successor gets the focus.
 * @returns {void}
 */
export function showPart(query, response, part, pressed) {
    const [result] = response.results;
    const isWhole = result && part.offset === 0 && (result.values || []).length <= ROWS_PER_PAGE;
    if (response.error || result.error || isWhole) {
        showResults([query], response, '');
        return;
    }
    byId('results').replaceChildren(card({sql: query, fate: 'done', result, part}, 1));
    byId('sql-summary').textContent = `Rows from ${part.offset + 1}`;
    if (document.activeElement === document.body) {
        [...byId('results').querySelectorAll('footer button')].find((one) => one.textContent === pressed)?.focus();
    }
}

// What the editor's statements returned: a card for each.
import {downloadCsv} from './csv.js';
import {button, byId, element, notice} from './dom.js';
import {duration, plural} from './format.js';
import {grid} from './grid.js';
import {colored, shorten} from './text.js';

const CARDS_AT_A_TIME = 20;

/**
 * @param {string} sql The statement.
 * @param {Result} result Its result, which is not an error.
 * @returns {string} What it did.
 */
function outcome(sql, result) {
    if (result.columns) {
        return plural((result.values || []).length, 'row');
    }
    // After other statements, rows_affected repeats an earlier count.
    return /^(INSERT|UPDATE|DELETE|REPLACE|WITH)\b/i.test(sql) ? `${plural(result.rows_affected || 0, 'row')} changed`
        : 'Done';
}

/**
 * @param {string} sql The statement.
 * @param {Result} result Its result.
 * @param {number} number Its position in the script, from 1.
 * @returns {HTMLElement} Its card.
 */
function card(sql, result, number) {
    const header = element('header', {}, element('code', {class: 'clip'}, colored(shorten(sql, 300))));
    const section = element('section', {'class': 'card result', 'aria-label': `Statement ${number}`}, header);
    if (result.error) {
        section.append(notice('bad', 'Error', result.error));
        return section;
    }
    const time = result.time ? ` · ${duration(result.time * 1000)}` : '';
    header.append(element('span', {class: 'muted'}, outcome(sql, result) + time));
    if (result.columns) {
        header.append(button('Download CSV', () => downloadCsv(result.columns, result.values || [])));
        section.append(...grid(result, `Rows of statement ${number}`));
    }
    return section;
}

/**
 * @param {string[]} statements The statements that were sent.
 * @param {Result[]} results Their results.
 * @param {number} start The index of the first result to add to the page.
 * @returns {HTMLElement[]} The cards that were added.
 */
function appendCards(statements, results, start) {
    const end = start + CARDS_AT_A_TIME;
    const cards = results.slice(start, end).map((result, i) => card(statements[start + i], result, start + i + 1));
    byId('results').append(...cards);
    if (end < results.length) {
        const more = button(`Show more (${plural(results.length - end, 'statement')} left)`, () => {
            const [next] = appendCards(statements, results, end);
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
    byId('results').replaceChildren(notice(tone, title, detail));
    byId('sql-summary').textContent = `${title}. ${detail}`;
}

/** @returns {void} */
export function showRunning() {
    byId('results').replaceChildren(element('div', {class: 'card empty'}, 'Running…'));
    byId('sql-summary').textContent = 'Running';
}

/**
 * @param {string[]} statements The statements that were sent.
 * @param {{results: Result[], error: ?string}} response The server's answer.
 * @param {boolean} atomic Whether a failed statement has rolled back the others.
 * @returns {void}
 */
export function showResults(statements, {results, error}, atomic) {
    const failed = results.findIndex((result) => result.error);
    byId('results').replaceChildren();
    if (error) {
        showProblem('bad', 'The request failed', error);
    } else if (failed >= 0 && statements.length > 1) {
        const failures = results.filter((result) => result.error).length;
        showProblem('bad', atomic ? 'Nothing was committed' : `${failures} of ${statements.length} statements failed`,
            `Statement ${failed + 1}: ${results[failed].error}`);
    } else if (failed >= 0) {
        byId('sql-summary').textContent = `Error: ${results[0].error}`;
    } else {
        byId('sql-summary').textContent = results.length === 1 ? outcome(statements[0], results[0])
            : `${plural(results.length, 'statement')} ran`;
    }
    appendCards(statements, results, 0);
}

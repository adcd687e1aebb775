// The SQL editor. It runs one request at a time, and never repeats one that the server may have carried out.
import {call} from './api.js';
import {byId, onPress, setEnabled, update} from './dom.js';
import {History} from './history.js';
import {showProblem, showResults, showRunning} from './results.js';
import {splitStatements} from './sql.js';
import {colored} from './text.js';

// A quicker request replaces the old results without a flash of "Running".
const SHOW_RUNNING_AFTER_MS = 200;
const WRITE_REFUSED = 'attempt to change database via query operation';

const input = byId('sql');
const past = new History(setText);

/** @type {?AbortController} Belongs to the request under way. */
let running = null;

// Set once the server has refused /db/request, which needs the permission "execute" as well as "query".
let readOnly = false;

/** @returns {string} The selected text, or else all of it. */
function textToRun() {
    return input.value.slice(input.selectionStart, input.selectionEnd).trim() || input.value.trim();
}

/** @returns {void} */
function labelRunButton() {
    update(byId('run'), textToRun() === input.value.trim() ? 'Run' : 'Run selection');
}

/** @returns {void} */
function paint() {
    byId('sql-colors').replaceChildren(colored(input.value), '\n');
    labelRunButton();
}

/**
 * Replaces the editor's text. What was there goes into the history, so that it is not lost.
 * @param {string} sql The new text.
 * @returns {void}
 */
function setText(sql) {
    const draft = input.value.trim();
    if (draft && !past.entries.includes(draft)) {
        past.add(draft);
    }
    input.value = sql;
    paint();
    input.focus();
}

/**
 * @param {string[]} statements The statements.
 * @param {string} options The URL parameters that the user chose.
 * @param {AbortSignal} signal Ends the wait.
 * @returns {Promise<{results: Result[], error: ?string}>} The server's answer.
 */
async function send(statements, options, signal) {
    const parameters = `timings&blob_array&raw&${options}`;
    if (!readOnly) {
        try {
            return await call(`db/request?${parameters}`, 'execute', signal, statements);
        } catch (error) {
            if (error.kind !== 'denied') {
                throw error;
            }
            readOnly = true;
        }
    }
    const response = await call(`db/query?${parameters}`, 'query', signal, statements);
    for (const result of response.results.filter(({error}) => error === WRITE_REFUSED)) {
        result.error = 'This statement writes, and your user does not have the “execute” permission.';
    }
    return response;
}

/**
 * @param {ApiError} error Why there are no results.
 * @returns {void}
 */
function showFailure(error) {
    const doubt = 'If the statements write, check whether they were committed before you run them again.';
    if (running.signal.aborted) {
        showProblem('warn', 'Canceled', doubt);
    } else if (error.kind === 'unreachable') {
        showProblem('bad', 'The server did not answer', doubt);
    } else if (error.kind === 'large') {
        showProblem('warn', 'The result is too large', `${error.message} ${doubt}`);
    } else if (error.kind === 'denied') {
        showProblem('warn', 'SQL cannot be run', error.message);
    } else {
        showProblem('bad', 'The request failed', error.message);
    }
}

/** @returns {Promise<void>} Settles when the results are shown. */
async function run() {
    if (running) {
        return;
    }
    const statements = splitStatements(textToRun());
    if (statements.length === 0) {
        showProblem('warn', 'Nothing to run', 'Type a SQL statement first.');
        return;
    }
    past.add(textToRun());
    running = new AbortController();
    setEnabled(byId('run'), false);
    const slow = setTimeout(() => {
        showRunning();
        byId('cancel').hidden = false;
    }, SHOW_RUNNING_AFTER_MS);
    const atomic = byId('transaction').checked;
    try {
        const response = await send(statements, byId('level').value + (atomic ? '&transaction' : ''), running.signal);
        showResults(statements, response, atomic);
    } catch (error) {
        showFailure(error);
    }
    clearTimeout(slow);
    running = null;
    setEnabled(byId('run'), true);
    if (document.activeElement === byId('cancel')) {
        input.focus();
    }
    byId('cancel').hidden = true;
}

/**
 * Puts a query into the editor, which has to be visible, and runs it.
 * @param {string} sql The query.
 * @returns {void}
 */
export function runInEditor(sql) {
    setText(sql);
    run();
}

input.addEventListener('input', paint);
document.addEventListener('selectionchange', labelRunButton);
byId('sql-form').addEventListener('submit', (event) => {
    event.preventDefault();
    run();
});
byId('view-sql').addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) {
        event.preventDefault();
        if (!event.repeat) {
            run();
        }
    }
});
onPress(byId('cancel'), () => running.abort());
if (/Mac|iPhone|iPad/.test(navigator.userAgent)) {
    byId('modifier').textContent = '⌘';
}
paint();

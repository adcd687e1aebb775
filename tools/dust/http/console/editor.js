// The SQL editor. It runs one request at a time, and never repeats one that the server may have carried out.
import {call} from './api.js';
import {byId, notice, onPress, pressedOnce, setEnabled, update} from './dom.js';
import {keepDraft, keepRunning, keptDraft, takeRunning} from './draft.js';
import {ROWS_PER_PAGE} from './grid.js';
import {History} from './history.js';
import {showFailure, showPart, showProblem, showResults, showRunning, showUnknown} from './results.js';
import {isQuery, quoteName, splitStatements, transactionControl} from './sql.js';
import {colored, shorten} from './text.js';

// A quicker request replaces the old results without a flash of "Running".
const SHOW_RUNNING_AFTER_MS = 200;
const WRITE_REFUSED = 'attempt to change database via query operation';

const input = byId('sql');
const past = new History(setText);

/** @type {?{request: AbortController, mayWrite: boolean}} What is under way. */
let running = null;

let isDraftKept = true;

/** @returns {string} The selected text, or else all of it. */
function textToRun() {
    return input.value.slice(input.selectionStart, input.selectionEnd).trim() || input.value.trim();
}

/** @returns {void} */
function labelRunButton() {
    update(byId('run'), textToRun() === input.value.trim() ? 'Run' : 'Run selection');
}

/** @returns {void} */
function takeInput() {
    byId('sql-colors').replaceChildren(colored(input.value), '\n');
    labelRunButton();
    isDraftKept = keepDraft(input.value);
}

/** @returns {void} */
function addDraftToHistory() {
    const draft = input.value.trim();
    if (draft && !past.entries.includes(draft)) {
        past.add(draft);
    }
}

/**
 * Replaces the editor's text. What was there goes into the history, so that it is not lost.
 * @param {string} sql The new text.
 * @returns {void}
 */
function setText(sql) {
    addDraftToHistory();
    input.value = sql;
    takeInput();
    input.focus();
}

/**
 * @param {string[]} statements The statements.
 * @param {string} options More URL parameters.
 * @param {AbortSignal} signal Ends the wait.
 * @returns {Promise<{results: Result[], error: ?string}>} The server's answer.
 */
async function send(statements, options, signal) {
    const parameters = `timings&blob_array&raw&${byId('level').value}${options}`;
    if (!statements.every(isQuery)) {
        // The browser itself may send a request twice. The server runs only the first with this id.
        const id = crypto.getRandomValues(new Uint32Array(4)).join('-');
        try {
            return await call(`db/request?${parameters}&request_id=${id}`, 'execute', signal, statements);
        } catch (error) {
            if (error.kind !== 'denied') {
                throw error;
            }
        }
    }
    const response = await call(`db/query?${parameters}`, 'query', signal, statements);
    for (const result of response.results.filter(({error}) => error === WRITE_REFUSED)) {
        result.error = 'This statement writes, and your user does not have the “execute” permission.';
    }
    return response;
}

/**
 * Sends the statements, and shows what has become of them. A query that is under way gives way.
 * @param {string[]} statements The statements.
 * @param {string} options More URL parameters.
 * @param {function(Object): void} show Shows the server's answer.
 * @returns {Promise<void>} Settles when the outcome is shown, or another request has taken over.
 */
async function execute(statements, options, show) {
    const mine = {request: new AbortController(), mayWrite: !statements.every(isQuery)};
    if (running) {
        running.request.abort();
    }
    running = mine;
    keepRunning(mine.mayWrite ? shorten(statements.join('; '), 300) : '');
    setEnabled(byId('run'), false);
    const slow = setTimeout(() => {
        showRunning();
        byId('cancel').hidden = false;
    }, SHOW_RUNNING_AFTER_MS);
    const outcome = await send(statements, options, mine.request.signal).catch((error) => error);
    clearTimeout(slow);
    if (running !== mine) {
        return;
    }
    running = null;
    keepRunning('');
    update(byId('sql-note'));
    setEnabled(byId('run'), true);
    if (document.activeElement === byId('cancel')) {
        input.focus();
    }
    byId('cancel').hidden = true;
    if (outcome instanceof Error) {
        showFailure(outcome, mine.mayWrite, mine.request.signal.aborted);
    } else {
        show(outcome);
    }
}

/**
 * @param {string[]} statements A script.
 * @returns {?string} The parameter that keeps its transactions whole: transaction, bail or none. Null if the script
 *     cannot be the one transaction that the user has asked for.
 */
function chooseMode(statements) {
    const verbs = statements.map((sql) => transactionControl(sql).verb);
    const bounds = verbs.filter((verb) => ['BEGIN', 'COMMIT', 'ROLLBACK'].includes(verb));
    if (!byId('transaction').checked) {
        return verbs.includes('BEGIN') || verbs.includes('SAVEPOINT') ? 'bail' : '';
    }
    if (bounds.length === 0) {
        return 'transaction';
    }
    const isOne = bounds.length === 2 && verbs[0] === 'BEGIN' && ['COMMIT', 'ROLLBACK'].includes(verbs.pop());
    return isOne ? 'bail' : null;
}

/** @returns {void} */
function run() {
    if (running) {
        return;
    }
    const statements = splitStatements(textToRun());
    const mode = chooseMode(statements);
    if (statements.length === 0) {
        showProblem('warn', 'Nothing to run', 'Type a SQL statement first.');
    } else if (mode === null) {
        showProblem('warn', 'Nothing was run',
            'With “One transaction”, BEGIN and COMMIT can only enclose the whole script. Remove them, or untick it.');
    } else {
        past.add(textToRun());
        execute(statements, mode && `&${mode}`, (response) => showResults(statements, response, mode));
    }
}

/**
 * @param {string} query A query without a limit.
 * @param {number} offset The index of the first row to show.
 * @returns {void}
 */
function readPart(query, offset) {
    const read = (other) => running || readPart(query, other);
    const pressed = document.activeElement.closest('#results footer button');
    execute([`${query} LIMIT ${ROWS_PER_PAGE + 1} OFFSET ${offset}`], '',
        (response) => showPart(query, response, {offset, read}, pressed && pressed.textContent));
}

/**
 * Puts a table's query into the editor, which has to be visible, and shows the rows a page at a time.
 * @param {string} name A table or a view.
 * @returns {void}
 */
export function browse(name) {
    if (running && running.mayWrite) {
        update(byId('sql-note'), notice('warn', `${shorten(name, 80)} was not queried`,
            'Statements that may write are still running. Wait for their outcome first.'));
        return;
    }
    const query = `SELECT * FROM ${quoteName(name)}`;
    setText(`${query};`);
    past.add(`${query};`);
    showRunning();
    readPart(query, 0);
}

input.addEventListener('input', takeInput);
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
    } else if (event.key === 'Enter' && event.repeat && event.target !== input) {
        event.preventDefault(); // it would submit the form again
    }
});
pressedOnce(byId('run'));
onPress(byId('cancel'), () => running.request.abort());
window.addEventListener('pagehide', addDraftToHistory);
window.addEventListener('beforeunload', (event) => isDraftKept || event.preventDefault());
if (/Mac|iPhone|iPad/.test(navigator.userAgent)) {
    byId('modifier').textContent = '⌘';
}
input.value = keptDraft();
takeInput();

const interrupted = takeRunning();
if (interrupted) {
    showUnknown(`The page was left while this ran: ${interrupted}`);
}

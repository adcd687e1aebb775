// What has become of each statement of a script, by the server's answer (tools/dust/http/data/writer.h).
// A result says only how a statement ran, and not whether its transaction was rolled back later.
import {isQuery, transactionControl} from './sql.js';

/**
 * @typedef {string} Fate One of these:
 *     done     It has run, and its changes are committed.
 *     failed   It has an error of its own.
 *     undone   It has run, and was rolled back.
 *     skipped  It comes after the error that has ended the script.
 *     dropped  The request has failed. It may have run, but it is not committed.
 *     unknown  It may be committed.
 */

// The server's texts.
export const OUTCOME_LOST = 'leadership lost while committing log';
const ROLLED_BACK = 'the transaction was rolled back';

/**
 * @param {string[]} statements The script.
 * @param {Fate[]} all Their fates, of which those are changed that the script's own ROLLBACKs undo.
 * @returns {void}
 */
function applyRollbacks(statements, all) {
    let open = []; // the transaction and its savepoints, the innermost last
    statements.forEach((sql, index) => {
        const {verb, name} = all[index] === 'done' ? transactionControl(sql) : {verb: ''};
        const depth = verb === 'ROLLBACK' ? 0 : open.map((level) => level.name).lastIndexOf(name);
        if (verb.startsWith('ROLLBACK') && open[depth]) {
            for (let i = open[depth].index + 1; i < index; i++) {
                all[i] = all[i] === 'done' && !isQuery(statements[i]) ? 'undone' : all[i];
            }
        }
        if (verb === 'BEGIN' || verb === 'SAVEPOINT') {
            open.push({index, name: verb === 'BEGIN' ? null : name});
        } else if (verb === 'COMMIT' || verb === 'ROLLBACK') {
            open = [];
        } else if (verb !== '' && depth >= 0) {
            open = open.slice(0, verb === 'RELEASE' ? depth : depth + 1);
        }
    });
}

/**
 * @param {string[]} statements The statements that were sent.
 * @param {{results: Result[], error: ?string}} response The server's answer.
 * @param {string} mode The request's parameter: transaction, bail or none.
 * @returns {Fate[]} The fate of each.
 */
export function fates(statements, {results, error}, mode) {
    const hasFailure = results.some((result) => result.error);
    const isAllUndone = mode === 'transaction' && hasFailure;
    const hasStopped = mode !== '' && hasFailure;
    const withoutResult = error === OUTCOME_LOST ? 'unknown' : hasStopped ? 'skipped' : 'dropped';
    const all = statements.map((sql, i) => {
        if (i >= results.length) {
            return withoutResult;
        }
        if (results[i].error) {
            return results[i].error === ROLLED_BACK ? 'undone' : 'failed';
        }
        return isAllUndone && !isQuery(sql) ? 'undone' : 'done';
    });
    applyRollbacks(statements, all);
    return all;
}

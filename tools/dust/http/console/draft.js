// What the editor keeps in the tab's own storage, which outlasts a reload and the choice of another database.

const DRAFT = 'dust.draft';
const RUNNING = 'dust.running';

let isLeaving = false;

/**
 * @param {string} key One of the keys.
 * @returns {string} Its text, which is empty if there is none.
 */
function load(key) {
    try {
        return sessionStorage.getItem(key) || '';
    } catch {
        return '';
    }
}

/**
 * @param {string} key One of the keys.
 * @param {string} text Its new text.
 * @returns {boolean} False if the text would be lost with the page, because the storage is full or switched off.
 */
function store(key, text) {
    try {
        sessionStorage.setItem(key, text);
        return true;
    } catch {
        return text === '';
    }
}

/** @returns {string} The editor's text before this page was loaded. */
export function keptDraft() {
    return load(DRAFT);
}

/**
 * @param {string} text The editor's text.
 * @returns {boolean} Whether it is kept.
 */
export function keepDraft(text) {
    return store(DRAFT, text);
}

/**
 * @param {string} sql The write that is under way, or an empty text once its outcome is shown.
 * @returns {void}
 */
export function keepRunning(sql) {
    // A browser may fail the request as it leaves the page, when nobody sees that any more.
    if (sql !== '' || !isLeaving) {
        store(RUNNING, sql);
    }
    isLeaving = isLeaving && sql === '';
}

/** @returns {string} The write that was under way when the last page was left, if any. It is told only once. */
export function takeRunning() {
    const sql = load(RUNNING);
    store(RUNNING, '');
    return sql;
}

window.addEventListener('beforeunload', () => {
    isLeaving = true;
});

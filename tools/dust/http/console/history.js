// The editor's history, newest first. It is kept in the browser's local storage, which all tabs share.
import {button, byId, element, onPress, setEnabled} from './dom.js';
import {shorten} from './text.js';

const KEY = 'dust.history';
const MAX_ENTRIES = 50;

/** @returns {string[]} The stored entries. */
function load() {
    try {
        return JSON.parse(localStorage.getItem(KEY)).filter((entry) => typeof entry === 'string');
    } catch {
        return [];
    }
}

/**
 * Stores the entries. If there is no room for all, it leaves out the longest ones.
 * @param {string[]} entries The history.
 * @returns {string[]} Those that are left out.
 */
function store(entries) {
    const longestFirst = [...entries].sort((a, b) => b.length - a.length);
    for (let n = 0; n <= entries.length; n++) {
        const leftOut = longestFirst.slice(0, n);
        try {
            localStorage.setItem(KEY, JSON.stringify(entries.filter((entry) => !leftOut.includes(entry))));
            return leftOut;
        } catch {
            // The storage is full, or switched off.
        }
    }
    return entries;
}

export class History {
    /** @param {function(string): void} choose Called with the entry that the user picks. */
    constructor(choose) {
        this.choose = choose;
        this.unstored = []; // these last as long as the page
        window.addEventListener('storage', () => this.show());
        onPress(byId('history-clear'), () => this.replace([]));
        this.show();
    }

    /** @returns {string[]} The entries, with those that other tabs have added. */
    get entries() {
        return [...new Set([...this.unstored, ...load()])];
    }

    /**
     * @param {string} sql The text to put first.
     * @returns {void}
     */
    add(sql) {
        this.replace([sql, ...this.entries.filter((entry) => entry !== sql)].slice(0, MAX_ENTRIES));
    }

    /**
     * @param {string[]} entries The new history.
     * @returns {void}
     */
    replace(entries) {
        this.unstored = store(entries);
        this.show();
    }

    /** @returns {void} */
    show() {
        const {entries} = this;
        byId('history').replaceChildren(...entries.map((sql) => element('li', {},
            button(shorten(sql, 200), () => this.choose(sql), {class: 'clip', title: shorten(sql, 1000)}))));
        byId('history').hidden = entries.length === 0;
        byId('history-empty').hidden = entries.length > 0;
        setEnabled(byId('history-clear'), entries.length > 0);
    }
}

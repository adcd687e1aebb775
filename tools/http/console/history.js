// The editor's history, newest first. It is kept in the browser's local storage.
import {button, byId, element, onPress, setEnabled} from './dom.js';
import {shorten} from './text.js';

const KEY = 'dust.history';
const MAX_ENTRIES = 50;
const MAX_STORED_LENGTH = 20000;

/** @returns {string[]} The stored entries. */
function load() {
    try {
        return JSON.parse(localStorage.getItem(KEY)).filter((entry) => typeof entry === 'string');
    } catch {
        return [];
    }
}

export class History {
    /** @param {function(string): void} choose Called with the entry that the user picks. */
    constructor(choose) {
        this.choose = choose;
        this.entries = load();
        onPress(byId('history-clear'), () => this.replace([]));
        this.show();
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
        this.entries = entries;
        this.show();
        try {
            localStorage.setItem(KEY, JSON.stringify(entries.filter((entry) => entry.length <= MAX_STORED_LENGTH)));
        } catch {
            // Without storage, the history lasts as long as the page.
        }
    }

    /** @returns {void} */
    show() {
        byId('history').replaceChildren(...this.entries.map((sql) => element('li', {},
            button(shorten(sql, 200), () => this.choose(sql), {class: 'clip', title: shorten(sql, 1000)}))));
        byId('history').hidden = this.entries.length === 0;
        byId('history-empty').hidden = this.entries.length > 0;
        setEnabled(byId('history-clear'), this.entries.length > 0);
    }
}

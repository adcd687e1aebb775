// Shows text that may be long, and SQL in color.
import {button, element} from './dom.js';
import {tokens} from './sql.js';

const COLORED_KINDS = ['keyword', 'string', 'number', 'comment'];

// Beyond these lengths, the browser would take too long to lay the text out.
const MAX_COLORED = 20000;
export const MAX_SHOWN = 100000;

/**
 * @param {string} sql Any text.
 * @returns {DocumentFragment} The text, with its tokens in color.
 */
export function colored(sql) {
    const fragment = document.createDocumentFragment();
    for (const {kind, text} of sql.length > MAX_COLORED ? [{kind: 'other', text: sql}] : tokens(sql)) {
        fragment.append(COLORED_KINDS.includes(kind) ? element('span', {class: `sql-${kind}`}, text) : text);
    }
    fragment.normalize();
    return fragment;
}

/**
 * @param {string} text Any text.
 * @param {number} length The most UTF-16 units to keep.
 * @returns {string} The text, or its beginning and an ellipsis.
 */
export function shorten(text, length) {
    return text.length > length ? `${text.slice(0, length).replace(/[\ud800-\udbff]$/, '')}…` : text;
}

/**
 * @param {string} text Any text.
 * @param {number} length How much of it to show at first.
 * @param {function(string): (Node|string)} [render] Turns the text into content.
 * @returns {HTMLElement[]} The text, and a button that shows the rest if it is long or has many lines.
 */
export function expandable(text, length, render = String) {
    const brief = shorten(text, text.slice(0, length).split('\n', 4).join('\n').length);
    const content = element('span', {class: 'text'}, render(brief));
    if (brief === text) {
        return [content];
    }
    const toggle = button('More', () => {
        const expand = toggle.textContent === 'More';
        content.replaceChildren(render(expand ? shorten(text, MAX_SHOWN) : brief));
        toggle.textContent = expand ? 'Less' : 'More';
        toggle.setAttribute('aria-expanded', String(expand));
    }, {'class': 'link', 'aria-expanded': 'false'});
    return [content, toggle];
}

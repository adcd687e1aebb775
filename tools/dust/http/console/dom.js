// Builds and updates elements. A string only ever becomes a text node or an attribute's value, never markup.
// The updates leave alone what has not changed, so that polling keeps the user's focus and selection.

/** @typedef {Node|string|null|false} Child Null and false are left out. */

/**
 * @param {string} id An id in index.html.
 * @returns {HTMLElement} Its element.
 */
export function byId(id) {
    return document.getElementById(id);
}

/**
 * @param {Element} node A new element.
 * @param {Object<string, string|number>} attributes Its attributes.
 * @param {Child[]} children Its content.
 * @returns {Element} The element.
 */
function fill(node, attributes, children) {
    for (const [name, value] of Object.entries(attributes)) {
        node.setAttribute(name, value);
    }
    node.append(...children.filter(Boolean));
    return node;
}

/**
 * @param {string} name The tag name.
 * @param {Object<string, string|number>} [attributes] The attributes.
 * @param {...Child} children The content.
 * @returns {HTMLElement} A new element.
 */
export function element(name, attributes = {}, ...children) {
    return fill(document.createElement(name), attributes, children);
}

/**
 * @param {string} name The tag name.
 * @param {Object<string, string|number>} [attributes] The attributes.
 * @param {...Child} children The content.
 * @returns {SVGElement} A new SVG element.
 */
export function shape(name, attributes = {}, ...children) {
    return fill(document.createElementNS('http://www.w3.org/2000/svg', name), attributes, children);
}

/**
 * @param {Child} label What the button shows.
 * @param {function(): void} action What it does.
 * @param {Object<string, string>} [attributes] More attributes.
 * @returns {HTMLButtonElement} A new button.
 */
export function button(label, action, attributes = {}) {
    const node = element('button', {type: 'button', ...attributes}, label);
    onPress(node, action);
    return node;
}

/**
 * @param {HTMLElement} node A button.
 * @param {function(): void} action What it does while it is enabled.
 * @returns {void}
 */
export function onPress(node, action) {
    node.addEventListener('click', () => node.getAttribute('aria-disabled') === 'true' || action());
}

/**
 * Keeps the second click of a double click, and the repeats of a key that is held down, from pressing a button again.
 * @param {HTMLElement} node A button.
 * @returns {HTMLElement} The button.
 */
export function pressedOnce(node) {
    node.addEventListener('click', (event) => {
        if (event.detail > 1) {
            event.preventDefault();
            event.stopImmediatePropagation();
        }
    }, {capture: true});
    node.addEventListener('keydown', (event) => event.key === 'Enter' && event.repeat && event.preventDefault());
    return node;
}

/**
 * Uses aria-disabled, because a button with `disabled` would lose the focus.
 * @param {HTMLElement} node A button.
 * @param {boolean} enabled Whether it can be pressed.
 * @returns {void}
 */
export function setEnabled(node, enabled) {
    node.setAttribute('aria-disabled', String(!enabled));
}

/**
 * @param {HTMLElement} node A table's body.
 * @returns {boolean} Whether the user is reading or copying from it.
 */
export function isBeingRead(node) {
    const selection = getSelection();
    return node.contains(document.activeElement) || (!selection.isCollapsed && selection.containsNode(node, true));
}

/**
 * @param {string} text A word or two.
 * @param {string} [tone] good, warn, bad or accent.
 * @returns {HTMLElement} A small label.
 */
export function tag(text, tone = '') {
    return element('span', {class: `tag ${tone}`}, text);
}

/**
 * @param {string} text A message of dust's, which has its commands in backticks.
 * @returns {DocumentFragment} The message, with those in the font for code.
 */
export function prose(text) {
    return fill(document.createDocumentFragment(), {},
        text.split(/`([^`]+)`/).map((part, i) => (i % 2 === 0 ? part : element('code', {}, part))));
}

/**
 * @param {string} tone warn or bad.
 * @param {Child} title What happened.
 * @param {Child} detail The cause or the remedy.
 * @param {...Child} more Links or a button.
 * @returns {HTMLElement} A message in a box.
 */
export function notice(tone, title, detail, ...more) {
    return element('div', {class: `notice ${tone}`},
        element('strong', {}, title), element('span', {}, detail), ...more);
}

/**
 * @param {Element} node The element to update.
 * @param {...Child} children Its new content, which is dropped if it equals the present content.
 * @returns {void}
 */
export function update(node, ...children) {
    const next = fill(node.cloneNode(false), {}, children);
    if (!next.isEqualNode(node)) {
        node.replaceChildren(...next.childNodes);
    }
}

/**
 * Makes `rows` the children of `parent`. An existing child with the same data-key stays, and is updated cell by cell.
 * @param {HTMLElement} parent A table body or a list.
 * @param {HTMLElement[]} rows The new rows. Rows that stay must be in their present order.
 * @returns {void}
 */
export function updateRows(parent, rows) {
    const keys = new Set(rows.map((row) => row.dataset.key));
    [...parent.children].filter((row) => !keys.has(row.dataset.key)).forEach((row) => row.remove());
    rows.forEach((row, i) => {
        const old = parent.children[i];
        if (old && old.dataset.key === row.dataset.key) {
            old.className = row.className;
            [...row.children].forEach((cell, j) => update(old.children[j], ...cell.childNodes));
        } else {
            parent.insertBefore(row, old || null);
        }
    });
    [...parent.children].slice(rows.length).forEach((row) => row.remove());
}

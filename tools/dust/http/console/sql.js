// The little that the console knows of SQL's syntax: tokens, where a statement ends, and quoting.

/** @typedef {{kind: string, text: string}} Token The kind is one of KINDS, or keyword. */

const KINDS = ['space', 'comment', 'string', 'name', 'number', 'word', 'other'];

// One group for each of KINDS. An unfinished comment, string or name takes the rest of the text.
const TOKEN = new RegExp([
    /([ \t\r\n\f\ufeff]+)/,
    /(--[^\n]*|\/\*[^]*?(?:\*\/|$))/,
    /([xX]?'[^']*'?)/,
    /("[^"]*"?|`[^`]*`?|\[[^\]]*\]?)/,
    /(\d[\w.]*)/,
    /([\w$\u0080-\uffff]+)/,
    /([^])/,
].map((part) => part.source).join('|'), 'g');

const KEYWORDS = new Set(`ADD AFTER ALL ALTER ANALYZE AND AS ASC AUTOINCREMENT BEFORE BEGIN BETWEEN BY CASCADE CASE CAST
    CHECK COLLATE COLUMN COMMIT CONFLICT CONSTRAINT CREATE CROSS DEFAULT DELETE DESC DISTINCT DO DROP EACH ELSE END
    ESCAPE EXCEPT EXISTS EXPLAIN FOR FOREIGN FROM GLOB GROUP HAVING IF IGNORE IMMEDIATE IN INDEX INNER INSERT INSTEAD
    INTERSECT INTO IS JOIN KEY LEFT LIKE LIMIT MATCH NOT NOTHING NULL OF OFFSET ON OR ORDER OUTER OVER PARTITION PRAGMA
    PRIMARY RECURSIVE REFERENCES REINDEX RELEASE RENAME REPLACE RETURNING RIGHT ROLLBACK ROW SAVEPOINT SELECT SET STRICT
    TABLE TEMP TEMPORARY THEN TO TRANSACTION TRIGGER UNION UNIQUE UPDATE USING VACUUM VALUES VIEW VIRTUAL WHEN WHERE
    WINDOW WITH WITHOUT`.split(/\s+/));

/**
 * @param {string} sql Any text.
 * @returns {Iterable<Token>} Its tokens, which add up to the whole text.
 */
export function* tokens(sql) {
    for (const match of sql.matchAll(TOKEN)) {
        const kind = KINDS[match.indexOf(match[0], 1) - 1];
        yield {kind: kind === 'word' && KEYWORDS.has(match[0].toUpperCase()) ? 'keyword' : kind, text: match[0]};
    }
}

/**
 * A semicolon ends a statement, except in a trigger, which ends at "; END ;". sqlite3_complete() has the same rule.
 * @param {string} sql A script.
 * @returns {string[]} Its statements, without their final semicolons and the comments before them.
 */
export function splitStatements(sql) {
    const statements = [];
    let text = '';
    let words = [];
    for (const token of tokens(sql)) {
        if (token.text === ';' && isComplete(words)) {
            statements.push(text.trim());
            text = '';
            words = [];
        } else if (token.kind !== 'space' && token.kind !== 'comment') {
            text += token.text;
            words.push(token.kind === 'keyword' ? token.text.toUpperCase() : token.text.charAt(0));
        } else if (text) {
            text += token.text;
        }
    }
    return [...statements, text.trim()].filter(Boolean);
}

/**
 * @param {string[]} words A statement so far: its keywords, and the first character of each other token.
 * @returns {boolean} Whether a semicolon would end it.
 */
function isComplete(words) {
    const isTrigger = /^(EXPLAIN (\S \S )?)?CREATE (TEMP |TEMPORARY )?TRIGGER/.test(words.slice(0, 6).join(' '));
    return !isTrigger || words.slice(-2).join(' ') === '; END';
}

/**
 * @param {string} sql A statement, as splitStatements gives it.
 * @returns {boolean} Whether its first word shows that it writes nothing.
 */
export function isQuery(sql) {
    return /^(SELECT|VALUES|EXPLAIN)\b/i.test(sql);
}

/**
 * @param {string} sql A statement, as splitStatements gives it.
 * @returns {{verb: string, name: string}} What it does to a transaction: BEGIN, COMMIT, ROLLBACK, SAVEPOINT, RELEASE,
 *     ROLLBACK TO, or else an empty verb. The name is that of the savepoint, in capitals.
 */
export function transactionControl(sql) {
    if (!/^(BEGIN|COMMIT|END|ROLLBACK|SAVEPOINT|RELEASE)\b/i.test(sql)) {
        return {verb: '', name: ''};
    }
    const words = [...tokens(sql)].filter(({kind}) => kind !== 'space' && kind !== 'comment')
        .map(({text}) => text.toUpperCase());
    const verb = words[0] === 'END' ? 'COMMIT' : words[0];
    const name = words[words.length - 1].replace(/^["'`[]|["'`\]]$/g, '');
    return {verb: verb === 'ROLLBACK' && words.includes('TO') ? 'ROLLBACK TO' : verb, name};
}

/**
 * @param {string} name The name of a table or a column.
 * @returns {string} The name as an identifier.
 */
export function quoteName(name) {
    return `"${name.replace(/"/g, '""')}"`;
}

/**
 * @param {string} text Any text.
 * @returns {string} The text as a literal.
 */
export function quoteText(text) {
    return `'${text.replace(/'/g, "''")}'`;
}

/**
 * @param {number[]} bytes A blob.
 * @returns {string} The blob as a literal.
 */
export function quoteBlob(bytes) {
    return `x'${bytes.map((byte) => byte.toString(16).padStart(2, '0')).join('')}'`;
}

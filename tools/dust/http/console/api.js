// Requests to the server's ordinary HTTP API.
import {button, notice, prose} from './dom.js';
import {size} from './format.js';

/** @typedef {null|number|bigint|WholeReal|string|number[]} Value A SQL value. An array is a blob. */
/**
 * @typedef {Object} Result The outcome of one statement.
 * @property {string} [error] Why it failed.
 * @property {string[]} [columns] The column names, if it returns rows.
 * @property {string[]} [types] The column types.
 * @property {Array<Value[]>} [values] The rows, if there are any.
 * @property {number} [rows_affected] The number of changed rows.
 * @property {number} [time] How long it took, in seconds.
 */

// Parsing more than this at once would freeze the page.
const MAX_RESPONSE_BYTES = 32 * 1024 * 1024;

// Long, because a request also waits while the browser prompts for a login, and ending it closes the prompt.
export const GIVE_UP_MS = 60000;

// Not location.href: fetch refuses a URL with a user name, which the page's own URL may have.
const ROOT = new URL('..', location.origin + location.pathname);

/** @type {?string} The database that the page's URL names. Without one, it is the member's first. */
export const DATABASE = new URLSearchParams(location.search).get('database') || null;

// An escape, a quote, a long integer or a whole real. A pattern for a whole string would overflow the stack on a long
// one.
const JSON_LANDMARK = /\\.|"|([[,:])(-?\d{16,}|-?\d+\.0)(?=[,\]}])/g;

// A real such as 1.0, which as a number would pass for an integer.
export class WholeReal {
    /** @param {string} text Its digits. */
    constructor(text) {
        this.text = text;
    }

    /** @returns {string} Its digits. */
    toString() {
        return this.text;
    }
}

export class ApiError extends Error {
    /**
     * @param {string} kind denied, unreachable (no complete answer came), large or failed.
     * @param {string} message The cause, for the user.
     */
    constructor(kind, message) {
        super(message);
        this.kind = kind;
        this.isForbidden = false; // denied, although the login is good
        this.status = undefined; // of the response, if the kind is failed
        this.didNothing = kind === 'denied'; // it is certain that the request has changed nothing
    }
}

/**
 * @param {string} text JSON.
 * @returns {*} Its value. Integers that a double cannot hold become bigints, and whole reals WholeReals.
 */
function parseExactly(text) {
    if (!/[[,:]-?\d{16}|\d\.0[,\]}]/.test(text)) {
        return JSON.parse(text);
    }
    let inString = false;
    const marked = text.replace(JSON_LANDMARK, (match, before, digits) => {
        inString = match === '"' ? !inString : inString;
        const inexact = digits && !inString && (digits.endsWith('.0') || !Number.isSafeInteger(Number(digits)));
        return inexact ? `${before}{"$number":"${digits}"}` : match;
    });
    return restoreNumbers(JSON.parse(marked));
}

/**
 * Several times faster than a reviver for JSON.parse.
 * @param {*} value Parsed JSON, with the marks of parseExactly.
 * @returns {*} The same value, with bigints and WholeReals for the marks.
 */
function restoreNumbers(value) {
    if (value === null || typeof value !== 'object') {
        return value;
    }
    if (value.$number) {
        return value.$number.endsWith('.0') ? new WholeReal(value.$number) : BigInt(value.$number);
    }
    for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
        value[key] = restoreNumbers(value[key]);
    }
    return value;
}

/**
 * @param {Response} response A response whose headers have arrived.
 * @returns {Promise<string>} Its body.
 */
async function readBody(response) {
    const reader = response.body.getReader();
    const decoder = new TextDecoder();
    let text = '';
    let bytes = 0;
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
        bytes += part.value.length;
        if (bytes > MAX_RESPONSE_BYTES) {
            await reader.cancel();
            throw new ApiError('large',
                `The console shows at most ${size(MAX_RESPONSE_BYTES)}. Add a LIMIT, or select fewer columns.`);
        }
        text += decoder.decode(part.value, {stream: true});
    }
    return text + decoder.decode();
}

/**
 * @param {string} path A route and its parameters.
 * @returns {string} Its URL, under the same prefix as the console. db/… and changes are for the chosen database.
 */
export function routeUrl(path) {
    if (DATABASE === null || !/^(db\/|changes\?)/.test(path)) {
        return new URL(path, ROOT).href;
    }
    // The browser would resolve "." and "..". With a second slash they reach the server, which refuses the name.
    const parts = DATABASE.split('/').map((part) => (/^\.\.?$/.test(part) ? `${part}%2F` : encodeURIComponent(part)));
    return `${ROOT.href}${parts.join('/')}/${path}`;
}

/**
 * @param {*} error Why a request has failed.
 * @returns {never} It throws an ApiError.
 */
function throwAsApiError(error) {
    throw error instanceof ApiError ? error : new ApiError('unreachable', 'The server did not answer.');
}

/**
 * A proxy's answer proves nothing, because the proxy may have passed the request on. Nor does 409, which is the answer
 * to the second copy of a request.
 * @param {Response} response An answer that is not a success.
 * @returns {boolean} Whether a member has refused the request before it changed anything.
 */
function isRefusal({headers, status}) {
    return headers.has('X-Rqlite-Version') && status !== 409 && (status < 500 || status === 503);
}

/**
 * @param {string} path The route and its parameters.
 * @param {string} permission The permission that it needs, for the error message.
 * @param {Object} options For fetch.
 * @returns {Promise<Response>} A successful response whose headers have arrived. Rejects with an ApiError.
 */
async function send(path, permission, options) {
    // With this header a missing permission is 403. After a 401 the browser would forget the login and ask again.
    const headers = {'X-Requested-With': 'dust-console', 'Content-Type': 'application/json'};
    const response = await fetch(routeUrl(path), {headers, cache: 'no-store', ...options}).catch(throwAsApiError);
    if (response.ok) {
        return response;
    }
    const text = await readBody(response).catch(throwAsApiError);
    if (response.status === 401) {
        throw new ApiError('denied', `Log in as a user who has the “${permission}” permission.`);
    }
    if (response.status === 403 && text.includes('lacks a permission')) {
        throw Object.assign(new ApiError('denied', `Your user does not have the “${permission}” permission.`),
            {isForbidden: true});
    }
    const isPage = (response.headers.get('Content-Type') || '').startsWith('text/html'); // from a proxy
    const error = new ApiError('failed', (!isPage && text.trim().slice(0, 1000)) ||
        `The HTTP status of ${routeUrl(path)} is ${response.status}. If there is a proxy, check that it passes it on.`);
    throw Object.assign(error, {status: response.status, didNothing: isRefusal(response)});
}

/**
 * @param {string} path The route and its parameters.
 * @param {string} permission The permission that it needs, for the error message.
 * @param {?AbortSignal} signal Ends the wait.
 * @param {Array} [statements] The body of a POST.
 * @returns {Promise<Object>} The parsed response. Rejects with an ApiError.
 */
export async function call(path, permission, signal, statements) {
    const post = statements ? {method: 'POST', body: JSON.stringify(statements)} : {};
    const text = await readBody(await send(path, permission, {signal, ...post})).catch(throwAsApiError);
    try {
        return parseExactly(text);
    } catch {
        throw new ApiError('failed', 'The server’s answer is not valid JSON.');
    }
}

/**
 * @param {string} path The route and its parameters.
 * @param {string} permission The permission that it needs, for the error message.
 * @param {Object} [body] Makes it a POST.
 * @returns {Promise<string>} The text of the response. Rejects with an ApiError.
 */
export async function callForText(path, permission, body) {
    const post = body ? {method: 'POST', body: JSON.stringify(body)} : {};
    const response = await send(path, permission, {signal: AbortSignal.timeout(GIVE_UP_MS), ...post});
    return readBody(response).catch(throwAsApiError);
}

/**
 * Begins a GET.
 * @param {string} path The route and its parameters.
 * @param {string} permission The permission that it needs, for the error message.
 * @param {AbortSignal} signal Ends the wait, and the body.
 * @returns {Promise<Response>} A response whose body is still to be read. Rejects with an ApiError.
 */
export function openRoute(path, permission, signal) {
    return send(path, permission, {signal});
}

/**
 * Begins a GET, and drops its body.
 * @param {string} path The route and its parameters.
 * @param {string} permission The permission that it needs, for the error message.
 * @param {AbortSignal} signal Ends the wait.
 * @returns {Promise<void>} Rejects with an ApiError if the request is refused.
 */
export async function checkRoute(path, permission, signal) {
    const response = await send(path, permission, {signal});
    await response.body.cancel().catch(throwAsApiError);
}

/**
 * Reads this member's own copy, which needs no leader.
 * @param {...(string|Array)} statements Queries, each as text or as text and parameters.
 * @returns {Promise<Object[]>} For each query its error, or its rows keyed by column name. Rejects with an ApiError.
 */
export async function readEachLocally(...statements) {
    const body = await call('db/query?level=none&associative', 'query', AbortSignal.timeout(GIVE_UP_MS), statements);
    if (body.error) {
        throw new ApiError('failed', body.error);
    }
    return body.results;
}

/**
 * @param {...(string|Array)} statements As for readEachLocally.
 * @returns {Promise<Array<Object[]>>} The rows of each query. Rejects with an ApiError if any of them fails.
 */
export async function readLocally(...statements) {
    const results = await readEachLocally(...statements);
    const failed = results.find((result) => result.error);
    if (failed) {
        throw new ApiError('failed', failed.error);
    }
    return results.map((result) => result.rows);
}

/**
 * @param {string} title What could not be done.
 * @param {ApiError} error Why.
 * @param {function(): void} retry Tries it again.
 * @returns {HTMLElement} A message with a button.
 */
export function failureNotice(title, error, retry) {
    return notice(error.kind === 'denied' ? 'warn' : 'bad', title, prose(error.message), button('Try again', retry));
}

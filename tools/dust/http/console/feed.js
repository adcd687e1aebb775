// Reads GET /changes. An EventSource could not tell why it was refused, and would keep an event of any size.
import {ApiError, GIVE_UP_MS, openRoute} from './api.js';

/**
 * @typedef {Object} Message A block of the stream.
 * @property {string} id The cursor after it.
 * @property {?string} data The event's JSON: null in a heartbeat, and empty if it was too large to keep.
 */

export const MAX_EVENT_LENGTH = 2 * 1024 * 1024;

// An escape, a quote, or a number.
const JSON_LANDMARK = /\\.|"|-?\d[\d.e+-]*/g;

/**
 * @param {string} data The JSON of an event.
 * @returns {Object} The event. Each number is an array with its exact text. No SQL value is an array.
 */
export function parseEvent(data) {
    let inString = false;
    return JSON.parse(data.replace(JSON_LANDMARK, (match) => {
        inString = match === '"' ? !inString : inString;
        return inString || match === '"' ? match : `["${match}"]`;
    }));
}

/**
 * @param {function(Message): void} onMessage Gets each complete block that has an id.
 * @returns {function(string): void} Takes the stream's text, in pieces of any size.
 */
function splitter(onMessage) {
    let line = '';
    let isNamed = false;
    let message = {id: null, data: null};
    return (text) => text.split('\n').forEach((piece, i, pieces) => {
        line += line.length > MAX_EVENT_LENGTH ? '' : piece;
        if (i === pieces.length - 1) {
            return;
        }
        if (line.startsWith('event: ')) {
            isNamed = true;
        } else if (line.startsWith('data: ') && !isNamed) {
            message.data = line.length > MAX_EVENT_LENGTH ? '' : line.slice('data: '.length);
        } else if (line.startsWith('id: ')) {
            message.id = line.slice('id: '.length);
        } else if (line === '' && message.id !== null) {
            onMessage(message);
            message = {id: null, data: null};
        }
        isNamed = isNamed && line !== '';
        line = '';
    });
}

/**
 * @param {URLSearchParams} parameters For the route.
 * @param {AbortController} request Ends the stream. It is also used if the server falls silent.
 * @param {function(Message): void} onMessage Gets each event and heartbeat.
 * @returns {Promise<void>} Resolves when the server ends the stream. Rejects with an ApiError.
 */
export async function readFeed(parameters, request, onMessage) {
    let timer = setTimeout(() => request.abort(), GIVE_UP_MS);
    try {
        const response = await openRoute(`changes?${parameters}`, 'query', request.signal);
        const reader = response.body.getReader();
        const decoder = new TextDecoder();
        const take = splitter(onMessage);
        const read = () => reader.read().catch(() => {
            throw new ApiError('unreachable', 'The connection to the server was lost.');
        });
        for (let part = await read(); !part.done && !request.signal.aborted; part = await read()) {
            clearTimeout(timer);
            timer = setTimeout(() => request.abort(), GIVE_UP_MS);
            take(decoder.decode(part.value, {stream: true}));
        }
    } finally {
        clearTimeout(timer);
    }
}

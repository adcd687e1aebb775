// The changes since this view was first opened, newest first.
//
// The stream is open only while the view is visible, and goes on from its cursor afterwards. Events wait unparsed until
// the next drawing, and only the newest are kept, so a busy database costs the page little. The drawing pauses while
// the table has the focus or selected text.
import {failureNotice} from './api.js';
import {changeRows} from './change_rows.js';
import {byId, isBeingRead, notice, onPress, prose, update} from './dom.js';
import {MAX_EVENT_LENGTH, readFeed} from './feed.js';
import {plural} from './format.js';

const ROWS = 200;
const MAX_WAITING_LENGTH = 4 * MAX_EVENT_LENGTH;
const DRAWING_MS = 100;
const RETRY_MS = 1000;
const TYPING_PAUSE_MS = 250;

// No value can look like this, because its quotes would be escaped.
const NO_CHANGES = '"schema":[],"changes":[],"cursor"';

const body = byId('changes');

let start = null; // the cursor at which the list begins
let cursor = null;
let request = null; // of the stream that is open or being opened
let isLive = false;
let paused = false;
let waiting = [];
let waitingLength = 0;
let arrived = 0; // events since the last drawing, with those that no longer wait
let isShortened = false; // older changes than those in the list are left out
let connecting = 0;
let drawing = 0;

/** @returns {void} */
function clearWaiting() {
    waiting = [];
    waitingLength = 0;
    arrived = 0;
}

/** @returns {void} */
function drawWaiting() {
    const rows = [];
    for (let i = waiting.length - 1; i >= 0 && rows.length <= ROWS; i--) {
        rows.push(...changeRows(waiting[i], ROWS + 1 - rows.length)); // one too many shows that some are left out
    }
    if (arrived > waiting.length) {
        body.replaceChildren(); // or the list would have a gap
    }
    body.prepend(...rows);
    isShortened = isShortened || arrived > waiting.length || body.children.length > ROWS;
    [...body.children].slice(ROWS).forEach((row) => row.remove());
    clearWaiting();
}

/** @returns {void} */
function draw() {
    const isHeld = paused || isBeingRead(body);
    if (!isHeld) {
        drawWaiting();
    }
    const state = isHeld ? `Paused${paused ? '' : ' while you read'}, ${plural(arrived, 'new event')}` : 'Live';
    const extent = isShortened ? `only the newest ${plural(body.children.length, 'change')}` : 'newest first';
    update(byId('changes-note'), `${isLive ? state : 'Not connected'}, ${extent}`);
    update(byId('changes-pause'), paused ? 'Resume' : 'Pause');
    byId('changes-table').hidden = body.children.length === 0;
    byId('changes-left-out').hidden = !isShortened;
    update(byId('changes-left-out'), 'Older changes are left out. ', prose('`dust changes` lists them all.'));
    byId('changes-empty').hidden = body.children.length > 0;
    update(byId('changes-empty'), byId('changes-filter').value ? 'No table with exactly this name has changed yet.'
        : 'Changes appear here as they are committed, on any member.');
    clearTimeout(drawing);
    drawing = 0;
}

/** @returns {void} */
function drawSoon() {
    drawing = drawing || setTimeout(draw, DRAWING_MS);
}

/**
 * @param {Message} message An event or a heartbeat.
 * @returns {void}
 */
function take(message) {
    if (!isLive) {
        isLive = true;
        update(byId('changes-error'));
        byId('changes-card').hidden = false;
    }
    cursor = message.id;
    start = start || cursor;
    if (message.data !== null && !message.data.includes(NO_CHANGES)) {
        arrived += 1;
        waiting.push(message);
        waitingLength += message.data.length;
    }
    while (waiting.length > ROWS || waitingLength > MAX_WAITING_LENGTH) {
        waitingLength -= waiting.shift().data.length;
    }
    drawSoon();
}

/**
 * @param {ApiError} error Why the stream was refused, or has broken.
 * @returns {boolean} Whether to try again without being asked.
 */
function showFailure(error) {
    if (error.status === 410) {
        start = null;
        cursor = null;
        update(byId('changes-gap'), notice('warn', 'Some changes are not shown',
            'The member no longer has them. The list goes on from now.'));
        return true;
    }
    const hasNoFeed = error.status === 404 && error.message.includes('--changes');
    const isFinal = error.kind === 'denied' || error.status < 500; // asking again could prompt for a login again
    update(byId('changes-error'), hasNoFeed
        ? notice('warn', 'This member has no change feed', 'To switch it on, add --changes to dust serve or dust run.')
        : failureNotice('The changes cannot be followed', error, showChanges));
    byId('changes-card').hidden = isFinal && body.children.length === 0 && !byId('changes-filter').value;
    return !isFinal || hasNoFeed;
}

/** @returns {Promise<void>} Settles when one stream has ended, and the next is scheduled. */
async function follow() {
    const mine = new AbortController();
    const table = byId('changes-filter').value;
    request = mine;
    const parameters = new URLSearchParams({...(cursor && {after: cursor}), ...(table && {table})});
    const error = await readFeed(parameters, mine, take).catch((failure) => failure);
    if (request !== mine) {
        return;
    }
    isLive = false;
    if (!error || showFailure(error)) {
        connecting = setTimeout(follow, RETRY_MS);
    }
    draw();
}

/**
 * Closes the stream, and opens a new one if the view is visible.
 * @param {number} delayMs How long to wait in between.
 * @returns {void}
 */
function reconnect(delayMs) {
    if (request) {
        request.abort();
    }
    request = null;
    isLive = false;
    clearTimeout(connecting);
    if (!byId('view-changes').hidden && !document.hidden) {
        connecting = setTimeout(follow, delayMs);
    }
}

/**
 * For whenever the view is shown or hidden.
 * @returns {void}
 */
export function showChanges() {
    reconnect(0);
}

document.addEventListener('visibilitychange', showChanges);
document.addEventListener('selectionchange', () => isLive && drawSoon());
body.addEventListener('focusout', drawSoon);
byId('changes-filter').addEventListener('input', () => {
    reconnect(TYPING_PAUSE_MS);
    cursor = start;
    paused = false;
    isShortened = false;
    clearWaiting();
    body.replaceChildren();
    update(byId('changes-gap'));
});
onPress(byId('changes-pause'), () => {
    paused = !paused;
    draw();
});

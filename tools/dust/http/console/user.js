// Shows who is logged in. The browser keeps the login from the page, so the server is asked.
import {callForText} from './api.js';
import {byId, update} from './dom.js';

/** @type {?boolean} Whether the status was refused when the name was asked for. A login may have changed that. */
let deniedAtRequest = null;

/**
 * @param {Poll} poll The outcome of the last request for the status.
 * @returns {Promise<void>} Settles when the name is shown.
 */
export async function showUser({error}) {
    const denied = Boolean(error) && error.kind === 'denied';
    if (denied === deniedAtRequest || (error && !error.isForbidden)) {
        return;
    }
    deniedAtRequest = denied;
    const name = await callForText('console/user', 'ui').catch(() => '');
    update(byId('user'), name);
    byId('user').hidden = name === '';
}

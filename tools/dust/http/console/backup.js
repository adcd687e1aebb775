// Downloads a copy of the database.
import {DATABASE, GIVE_UP_MS, checkRoute, failureNotice, routeUrl} from './api.js';
import {button, byId, element, notice, setEnabled} from './dom.js';

/**
 * The browser saves the file as it arrives, so it may be of any size. But it does not say why a download has failed, so
 * the route is tried first.
 * @param {string} [route] The route and its parameters.
 * @returns {Promise<void>} Settles when the browser has begun the download, or the page says why it cannot.
 */
export async function downloadBackup(route = 'db/backup') {
    const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
    setEnabled(byId('backup'), false);
    byId('backup-error').replaceChildren();
    try {
        await checkRoute(route, 'backup', AbortSignal.timeout(GIVE_UP_MS));
        const name = DATABASE === null ? 'dust' : DATABASE.replaceAll('/', '-');
        element('a', {href: routeUrl(route), download: `${name}-${time}.db`}).click();
    } catch (error) {
        const hasOwnCopy = error.kind === 'failed' && /leader/.test(error.message) && route === 'db/backup';
        byId('backup-error').replaceChildren(hasOwnCopy
            ? notice('warn', 'There is no leader', 'This member’s copy may lack the latest commits.',
                button('Download this member’s copy', () => downloadBackup('db/backup?noleader')))
            : failureNotice('The backup cannot be made', error, () => downloadBackup(route)));
    }
    setEnabled(byId('backup'), true);
}

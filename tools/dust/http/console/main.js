// Starts the console, and shows the view that the URL's fragment names.
import {downloadBackup} from './backup.js';
import {showChanges} from './changes.js';
import {showDatabases} from './databases.js';
import {byId, onPress, pressedOnce} from './dom.js';
import {browse} from './editor.js';
import {showHealth} from './health.js';
import {showLog} from './log.js';
import {showOverview} from './overview.js';
import {showSchema} from './schema.js';
import {onStatus, pollStatus} from './status.js';
import {showUser} from './user.js';

const links = [...document.querySelectorAll('nav a')];
const onEntering = {'#/schema': showSchema, '#/log': showLog};

/** @returns {void} */
function showView() {
    const current = links.find((link) => link.hash === location.hash) || links[0];
    for (const link of links) {
        byId(`view-${link.hash.slice(2)}`).hidden = link !== current;
        link.removeAttribute('aria-current');
    }
    current.setAttribute('aria-current', 'page');
    if (current.hash in onEntering) {
        onEntering[current.hash]();
    }
    showChanges();
}

byId('not-loaded').remove();
onPress(pressedOnce(byId('backup')), downloadBackup);
byId('schema').addEventListener('query', (event) => {
    location.hash = '#/sql';
    showView();
    browse(event.detail);
});
window.addEventListener('hashchange', showView);
showView();
onStatus(showDatabases);
onStatus(showHealth);
onStatus(showOverview);
onStatus(showUser);
pollStatus();

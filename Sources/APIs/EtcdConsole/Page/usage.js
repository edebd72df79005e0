// What the views of the clients and the leases share: the parts of the Usage service's messages as elements.

import { h, number, readable, size, visible } from './dom.js';
import { Place } from './place.js';
import { after } from './stores.js';
import { t } from './texts.js';

const places = { v3: new Place('v3'), v2: new Place('v2') };

/** Returns the text of `UsedKeys`, its address if the key browser can show it, and whether it is a prefix. */
function described({ key: start = '', range_end: rangeEnd = '', v2 = false, cut = false }) {
    const name = atob(start), end = atob(rangeEnd), place = v2 ? places.v2 : places.v3;
    // The range of a recursive v2 request begins with the directory itself.
    const key = v2 && end === after(name + '/') ? name + '/' : name;
    if (cut) return { text: readable(key) + '…' };
    if (!end) return { text: readable(key) || '""', href: place.linkTo(key) };
    if (end === '\0' && key <= '\0') return { text: t('All keys'), href: place.link('') };
    if (end === (after(key) || '\0')) return { text: readable(key), href: place.link(key), isPrefix: true };
    return { text: `[${readable(key)}, ${end === '\0' ? '∞' : readable(end)})` };
}

export const badge = (text, kind = '') => h('span', { class: `badge ${kind}` }, text);

/** Returns a line with a key, a prefix or a range. `keys` is a `UsedKeys`. */
export function keysLine(keys = {}, ...notes) {
    const { text, href, isPrefix } = described(keys);
    const name = h(href ? 'a' : 'span', { class: 'mono', href, title: text }, text);
    return h('div', { class: 'used' }, name, isPrefix && badge(t('prefix')), keys.v2 && badge('v2'), notes);
}

/** Returns an element with a text that a client has chosen, which may be long and have any direction. */
export const foreign = (text = '') => h('bdi', { class: 'foreign', title: visible(text) }, visible(text));

/** Returns the address of a `ClientName` with its user. */
export const clientLine = ({ address = '', user = '' } = {}) =>
    h('div', { class: 'used' }, h('span', { class: 'mono address' }, visible(address)), user && foreign(user));

const rate = (count, milliseconds) => Number(count) / Math.max(1, Number(milliseconds) / 1000);

export const rateLabels = () => [t('Requests/s'), t('Bytes/s')];

/** Returns the texts for the requests and the bytes of a `Load`, each for one second. */
export function rates({ requests = 0, bytes = 0, ms = 0 } = {}) {
    const count = rate(requests, ms);
    return [count > 0 && count < 0.1 ? `< ${number(0.1)}` : number(count), size(rate(bytes, ms))];
}

/** Returns a warning for each `SilentMember`. `text` takes the name and the reason. */
export const silentNotes = (silent, text) =>
    (silent ?? []).map(({ member = '', reason = '' }) =>
        h('p', { class: 'note warn' }, text(visible(member), visible(reason)))
    );

/** Returns a listener that calls `action` when the user has stopped typing. */
export function afterTyping(action) {
    let timer;
    return ({ target }) => {
        clearTimeout(timer);
        timer = setTimeout(() => target.isConnected && action(), 300);
    };
}

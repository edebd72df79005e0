// All leases of the v3 API with their remaining time and their keys.

import { call } from './api.js';
import { button, h, number, readable, readAt, timeLeft } from './dom.js';
import { Place } from './place.js';
import { v3 } from './stores.js';
import { t } from './texts.js';

const pageMax = 50, keysMax = 5;
const place = new Place('v3');

/** Returns the row of a lease. While the lease lasts, `live` has a function for the row that reads its time again. */
function leaseRow(id, { TTL = 0, grantedTTL, keys = [] }, live) {
    const left = h('span'), bar = h('i');
    // The page cannot see keep-alives, so it shows the TTL that the member reports, and does not count down.
    function show(seconds) {
        left.textContent = timeLeft(seconds);
        bar.style.width = `${100 * Math.max(0, seconds ?? 0) / Number(grantedTTL)}%`;
        if (seconds < 0) live.delete(row);
    }
    const links = keys.slice(0, keysMax).map(atob).map((key) => h('a', { href: place.linkTo(key) }, readable(key)));
    const rest = keys.length > keysMax ? t('and {0} more', number(keys.length - keysMax)) : '';
    const row = h(
        'tr',
        {},
        h('th', { scope: 'row', class: 'mono' }, BigInt(id).toString(16)),
        h('td', { 'data-label': t('Expires in') }, left, h('span', { class: 'bar' }, bar)),
        h('td', { 'data-label': t('Keys') }, ...links, rest),
    );
    live.set(row, () => v3.remaining(id).then(show, () => show()));
    show(Number(TTL));
    return row;
}

export function leases() {
    let ids = [], isUpdating = false;
    /** For the row of each lease that has not ended, a function that reads its time again. */
    const rows = new Map(), read = readAt(list);
    const body = h('tbody'), message = h('p', { class: 'soft', role: 'status' }, t('Loading …'));
    const more = button(t('Show more'), () => load().catch(fail), { hidden: true });
    const title = h('h1', {}, t('Leases'));

    const fail = (failure) => {
        message.textContent = failure.message;
    };

    async function load() {
        const own = ids, page = ids.slice(0, pageMax);
        more.hidden = true;
        try {
            const all = await Promise.all(page.map((ID) => call('lease/timetolive', { ID, keys: true })));
            if (own !== ids) return;
            ids = ids.slice(pageMax);
            body.append(...all.map((each, index) => leaseRow(page[index], each, rows)));
        } finally {
            more.hidden = !ids.length;
        }
    }

    async function list() {
        try {
            ids = ((await call('lease/leases')).leases ?? []).map((each) => each.ID);
            read.mark();
            rows.clear();
            body.replaceChildren();
            title.textContent = t('Leases: {0}', number(ids.length));
            message.textContent = ids.length ? '' : t('There are no leases.');
            await load();
        } catch (failure) {
            fail(failure);
        }
    }

    const heads = ['Lease', 'Expires in', 'Keys'].map((text) => h('th', { scope: 'col' }, t(text)));
    const table = h('table', {}, h('thead', {}, h('tr', {}, heads)), body);
    return {
        element: h('section', { class: 'card leases' }, title, read.element, table, message, more),
        route: list,
        /** Reads the times of the rows in and near the window. */
        async update() {
            if (isUpdating) return;
            isUpdating = true;
            const near = [...rows].filter(([row]) => Math.abs(row.getBoundingClientRect().top) < 2 * innerHeight);
            await Promise.all(near.map(([, refresh]) => refresh()));
            isUpdating = false;
        },
    };
}

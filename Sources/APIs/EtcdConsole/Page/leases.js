// The leases of the v3 API that the user may see, with their remaining time, their keys and their owners.

import { call, callAsRoot, toBytes } from './api.js';
import { button, h, headings, leaseName, nameField, number, patch, readAt, remaining, row, timeLeft } from './dom.js';
import { v3 } from './stores.js';
import { t } from './texts.js';
import { afterTyping, clientLine, foreign, keysLine, silentNotes } from './usage.js';

const pageMax = 50, keysMax = 5;

function ownerCell({ owner, renewal: { age_ms: age = 0, grant = false } = {} }) {
    if (!owner) return h('span', { class: 'soft' }, t('not known'));
    const time = remaining(Number(age) / 1000);
    const last = grant ? t('granted {0} ago, no keep-alive yet', time) : t('last keep-alive {0} ago', time);
    return [clientLine(owner), h('small', {}, foreign(owner.agent), last)];
}

export class Leases {
    #title = h('h1', {}, t('Leases'));
    #read = readAt(() => this.#load());
    #filter = nameField(t('Filter by ID, key or owner'), { type: 'search', oninput: afterTyping(() => this.#load()) });
    #notes = h('div', { class: 'warnings', role: 'alert' });
    #head = h('thead');
    #body = h('tbody');
    #message = h('p', { class: 'soft', role: 'status' }, t('Loading …'));
    #more = button(t('Show more'), () => this.#load(this.#next), { hidden: true });
    element = h(
        'section',
        { class: 'card leases' },
        [this.#title, this.#read.element, this.#filter, this.#notes],
        [h('table', {}, this.#head, this.#body), this.#message, this.#more],
    );

    /** For the row of each lease that has not ended, a function that reads its time again. */
    #live = new Map();
    /** The request for the next page, and the latest request. */
    #next;
    #request;
    #isUpdating = false;

    search() {
        this.#filter.select();
    }

    /** Shows all leases, or the lease whose ID is in the address. */
    route(id = '') {
        this.#filter.value = id;
        this.#load();
    }

    /** Reads the times of the rows in and near the window. */
    async update() {
        if (this.#isUpdating) return;
        this.#isUpdating = true;
        const near = [...this.#live].filter(([each]) => Math.abs(each.getBoundingClientRect().top) < 2 * innerHeight);
        await Promise.all(near.map(([, refresh]) => refresh()));
        this.#isUpdating = false;
    }

    /** Shows the first page, or adds the page that `next` asks for. */
    async #load(next) {
        // The lease beyond the page shows that there is another page.
        const own = this.#request = next ?? { filter: btoa(toBytes(this.#filter.value.trim())), limit: pageMax + 1 };
        this.#more.hidden = true;
        try {
            const found = await callAsRoot('usage/leases', own), { leases = [] } = found;
            if (own !== this.#request) return;
            const page = leases.slice(0, pageMax);
            const states = await Promise.all(
                page.map(({ ID }) => call('lease/timetolive', { ID, keys: true }).catch((failure) => ({ failure }))),
            );
            if (own !== this.#request) return;
            if (!next) this.#begin(found);
            this.#show(found, page, states);
            const emptyText = own.filter ? t('No lease matches.') : t('There are no leases.');
            this.#message.textContent = states.find((each) => each.failure)?.failure.message ??
                (this.#body.childElementCount ? '' : emptyText);
            this.#next = { ...own, after: page.at(-1)?.ID };
            this.#more.hidden = leases.length <= pageMax;
        } catch (failure) {
            if (own !== this.#request) return;
            this.#message.textContent = failure.message;
            this.#more.hidden = !next;
            // The rows of another filter would look like the result.
            if (!next) this.#begin();
        }
    }

    /** Empties the list for the first page, which is undefined after a failure. */
    #begin(found) {
        this.#read.mark();
        this.#live.clear();
        this.#body.replaceChildren();
        this.#title.textContent = found ? t('Leases: {0}', number(Number(found.count ?? 0))) : t('Leases');
    }

    #show({ has_owners: hasOwners, silent }, page, states) {
        const labels = [t('Lease'), t('Expires in'), t('Keys'), ...hasOwners ? [t('Owner')] : []];
        const warning = (name, reason) => t('The owners that use {0} are missing: {1}', name, reason);
        patch(this.#notes, silentNotes(silent, warning));
        this.#head.replaceChildren(headings(labels));
        this.#body.append(...page.map((lease, index) => this.#row(labels, lease, states[index])));
    }

    #row(labels, lease, { TTL = 0, grantedTTL, keys = [], failure }) {
        const left = h('span'), bar = h('i');
        const rest = keys.length > keysMax && t('and {0} more', number(keys.length - keysMax));
        const element = row(labels, [
            leaseName(lease.ID),
            [left, h('span', { class: 'bar' }, bar)],
            [...keys.slice(0, keysMax).map((key) => keysLine({ key })), rest],
            ownerCell(lease),
        ]);
        // The page cannot see keep-alives, so it shows the TTL that the member reports, and does not count down.
        const show = (seconds) => {
            left.textContent = timeLeft(seconds);
            bar.style.width = `${100 * Math.max(0, seconds ?? 0) / Number(grantedTTL) || 0}%`;
            if (seconds < 0) this.#live.delete(element);
        };
        if (!failure) this.#live.set(element, () => v3.remaining(lease.ID).then(show, () => show()));
        show(failure ? undefined : Number(TTL));
        return element;
    }
}

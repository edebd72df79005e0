// The view of the clients of all members, which only root may see.

import { callAsRoot, toBytes } from './api.js';
import {
    button,
    h,
    leaseLink,
    leaseName,
    nameField,
    number,
    patch,
    readable,
    readAt,
    remaining,
    table,
    visible,
} from './dom.js';
import { rankings, rankMax } from './rankings.js';
import { v3 } from './stores.js';
import { t } from './texts.js';
import { afterTyping, badge, foreign, keysLine, rateLabels, rates, silentNotes } from './usage.js';

/** The most clients that are read, and the number on one page. */
const clientsMax = 5000, pageMax = 25;
/** The least time between two reads, and between two steps of measuring the sizes. */
const refreshMilliseconds = 4500, measureMilliseconds = 250;

/** Returns a function that runs `task`. If the task is running, it runs once more afterwards. */
function oneAtATime(task) {
    let isRunning = false, isWanted = false;
    return async () => {
        isWanted = true;
        if (isRunning) return;
        isRunning = true;
        try {
            while (isWanted) {
                isWanted = false;
                await task();
            }
        } finally {
            isRunning = false;
        }
    };
}

/** Returns a cell with the number of watches or leases, and the lines of some of them. */
function examples(total, lines) {
    const count = Number(total ?? 0);
    if (!count && !lines.length) return [];
    return h('div', { class: 'examples' }, h('span', {}, number(count)), h('div', {}, lines));
}

const leaseLine = ({ lease, keys = [] }) => h('div', {}, lease && leaseLink(lease), keys[0] && keysLine(keys[0]));

function cells(client) {
    const { name: { address = '', member, user, api = '', agent } = {}, watches = [], leases = [] } = client;
    const slow = client.slow_watch, isSlow = (keys) => JSON.stringify(keys) === JSON.stringify(slow);
    const watchLines = watches.filter((each) => !isSlow(each)).map((each) => keysLine(each));
    return [
        [h('span', { class: 'mono address' }, visible(address)), !client.connected && badge(t('closed'))],
        foreign(member),
        foreign(user),
        visible(api),
        foreign(agent),
        remaining(Number(client.age_ms ?? 0) / 1000),
        ...rates(client.load),
        examples(client.watch_count, slow ? [keysLine(slow, badge(t('slow'), 'bad')), ...watchLines] : watchLines),
        examples(client.lease_count, leases.map(leaseLine)),
    ];
}

/** Returns the text of a client in which the filter searches. */
function searchText({ name = {}, watches = [], leases = [] }) {
    const keys = [...watches, ...leases.flatMap((each) => each.keys ?? [])];
    return [
        ...Object.values(name).map(visible),
        ...keys.map((each) => readable(atob(each.key ?? ''))),
        ...leases.filter((each) => each.lease).map((each) => leaseName(each.lease)),
    ].join('\n').toLowerCase();
}

export class Clients {
    #title = h('h1', {}, t('Clients'));
    #read = readAt(() => this.#refresh(true));
    #notes = h('div', { class: 'warnings', role: 'alert' });
    #rankings = rankings();
    #toSizes = button(t('Largest keys') + ' ↓', () => this.#rankings.largest.scrollIntoView());
    #filter = nameField(t('Filter by any text'), { type: 'search', oninput: () => this.#turnTo(0) });
    #prefix = nameField(t('Prefix of watches and leases'), { type: 'search', oninput: afterTyping(() => this.#ask()) });
    #onlyV2 = h('input', { type: 'checkbox', onchange: () => this.#ask() });
    #range = h('span', {}, t('Loading …'));
    #previous = button(t('Previous'), () => this.#turnTo(this.#page - 1), { disabled: true });
    #next = button(t('Next'), () => this.#turnTo(this.#page + 1), { disabled: true });
    #list = h('div', { class: 'rows-of-clients' });
    element = h(
        'div',
        { class: 'clients' },
        h('header', {}, this.#title, this.#read.element, this.#toSizes),
        this.#notes,
        this.#rankings.busiest,
        h(
            'section',
            { class: 'card all', 'aria-label': t('Clients') },
            h('div', { role: 'search' }, this.#filter, this.#prefix, h('label', {}, this.#onlyV2, t('Only v2'))),
            h('div', { class: 'pager soft' }, this.#range, this.#previous, this.#next),
            this.#list,
        ),
        this.#rankings.largest,
    );

    /** The request for the list, and the latest `UsageReport` for it. */
    #query = { prefix: '', v2: false, limit: clientsMax };
    #report;
    /** The members that are missing from the rankings. */
    #silent = [];
    #failure;
    #page = 0;
    #wantsSizes = true;
    #isClosed = false;
    /** When the latest refresh began; infinite until it has ended. */
    #refreshTime = 0;

    route() {
        this.#refresh(true);
    }

    search() {
        this.#filter.select();
    }

    update() {
        if (Date.now() - this.#refreshTime >= refreshMilliseconds) this.#refresh(false);
    }

    close() {
        this.#isClosed = true;
    }

    async #refresh(wantsSizes) {
        const time = Date.now();
        this.#wantsSizes ||= wantsSizes;
        this.#refreshTime = Infinity;
        await Promise.all([this.#readList(), this.#readRankings()]);
        this.#refreshTime = time;
    }

    #ask() {
        this.#query = { ...this.#query, prefix: btoa(toBytes(this.#prefix.value)), v2: this.#onlyV2.checked };
        this.#page = 0;
        this.#range.textContent = t('Loading …');
        this.#readList();
    }

    #readList = oneAtATime(async () => {
        if (this.#isClosed) return;
        const own = this.#query;
        try {
            const report = await callAsRoot('usage/clients', own);
            if (own !== this.#query) return;
            [this.#report, this.#failure] = [report, undefined];
            this.#read.mark();
            this.#turnTo(this.#page);
        } catch (failure) {
            if (v3.isDenial(failure)) return this.#deny();
            this.#failure = failure;
            this.#range.textContent = '';
        }
        this.#showNotes();
    });

    #readRankings = oneAtATime(async () => {
        if (this.#isClosed) return;
        const sizes = this.#wantsSizes;
        this.#wantsSizes = false;
        try {
            const report = await callAsRoot('usage/top', { limit: rankMax, sizes });
            this.#rankings.show(report);
            this.#silent = report.silent ?? [];
            this.#showNotes();
            if (!report.sizes?.partial) return;
            this.#wantsSizes = true;
            setTimeout(() => document.hidden || this.#readRankings(), measureMilliseconds);
        } catch (failure) {
            this.#wantsSizes ||= sizes;
            if (v3.isDenial(failure)) this.#deny();
            else this.#rankings.fail(failure);
        }
    });

    /** Ends the view, because each further request would be one more denial in the audit log. */
    #deny() {
        this.close();
        const text = h('p', { class: 'soft' }, t('Only root sees the clients.'));
        this.element.replaceChildren(h('section', { class: 'card' }, h('h1', {}, t('Clients')), text));
    }

    #showNotes() {
        const { silent = [], forgotten, clients = [], client_count: count = 0 } = this.#report ?? {};
        const missing = new Map([...this.#silent, ...silent].map((each) => [each.member, each]));
        const note = (text, kind = '') => h('p', { class: `note ${kind}` }, text), reason = this.#failure?.message;
        patch(this.#notes, [
            reason && note(this.#report ? t('This may be out of date: {0}', reason) : reason, 'warn'),
            ...silentNotes([...missing.values()], (name, why) => t('The clients of {0} are missing: {1}', name, why)),
            forgotten && note(t('Some clients may be missing, because a member had too many to remember.')),
            Number(count) > clients.length &&
            note(t('The list and its text filter cover only the {0} busiest clients.', number(clients.length))),
        ]);
    }

    /** Shows a page of the clients that match the filter, or the last page if there are fewer. */
    #turnTo(page) {
        if (!this.#report) return;
        const { clients = [], client_count: count = 0 } = this.#report, text = this.#filter.value.trim().toLowerCase();
        const matches = clients.filter((each) => !text || (each.text ??= searchText(each)).includes(text));
        this.#page = Math.max(0, Math.min(page, Math.ceil(matches.length / pageMax) - 1));
        const start = this.#page * pageMax, shown = matches.slice(start, start + pageMax);
        this.#title.textContent = t('Clients: {0}', number(Number(count)));
        this.#range.textContent = shown.length
            ? t('{0} to {1} of {2}', ...[start + 1, start + shown.length, matches.length].map(number))
            : t('No client matches.');
        this.#previous.disabled = !start;
        this.#next.disabled = start + pageMax >= matches.length;
        const labels = [t('Address'), t('Member'), t('User'), 'API', t('User agent'), t('Age'), ...rateLabels()];
        patch(this.#list, [
            shown.length > 0 && table([...labels, t('Watches'), t('Leases')], shown.map(cells)),
            shown.some((each) => !each.connected) &&
            h('p', { class: 'soft remark' }, t('A row with "closed" stands for the recent connections of one host.')),
        ]);
    }
}

// The changes below the open prefix as they happen.

import { closed } from './api.js';
import { authorLabel } from './authors.js';
import { button, clock, h, number, readable } from './dom.js';
import { t } from './texts.js';
import { excerpt } from './value.js';

/** The most changes that are shown. */
const changesMax = 200;
/** The pause between two requests for authors. */
const authorsMilliseconds = 500;

export class Feed {
    element = h('section', { class: 'card feed', hidden: true, 'aria-label': t('Changes') });
    toggle = button(t('Watch'), () => this.#toggle(), { 'aria-pressed': 'false' });
    #rows = h('ol');
    #limit = h('p', { class: 'soft', hidden: true }, t('Only the last {0} changes are shown.', number(changesMax)));

    #store;
    #place;
    #owner;
    /** The controller of the latest watch. */
    #watch;
    /** The revision of each label whose author has not been requested. */
    #unsigned = new Map();
    #isSigning = false;

    /** `owner.changed(change)` is called for the changes that are shown, and `owner.missed()` if others may be missing. */
    constructor(store, place, owner) {
        this.#store = store;
        this.#place = place;
        this.#owner = owner;
    }

    get isInterrupted() {
        return Boolean(this.#watch?.signal.aborted);
    }

    close() {
        this.#watch?.abort();
    }

    /** Begins a new watch if the feed is on. `isResumed` keeps the changes so far, and marks the gap. */
    async restart(isResumed) {
        this.close();
        if (this.element.hidden) return;
        const own = this.#watch = new AbortController(), { prefix } = this.#place;
        if (!isResumed) {
            this.#rows.replaceChildren();
            this.#limit.hidden = true;
        }
        const state = h('p', { class: 'soft' }, t('Loading …'));
        const title = h('h2', {}, t('Changes below {0}', readable(prefix) || t('All keys')));
        this.element.replaceChildren(title, state, this.#rows, this.#limit);
        try {
            const batch = { changes: [], isCut: false };
            for await (const change of this.#store.watch(prefix, own.signal)) {
                state.textContent = change ? '' : t('Waiting for changes …');
                if (change) this.#enqueue(change, batch, own.signal);
                else if (isResumed) this.#markGap();
            }
            throw closed();
        } catch (failure) {
            if (own.signal.aborted) return;
            state.className = 'bad';
            state.textContent = t('The watch is interrupted: {0}', failure.message);
            own.abort();
        }
    }

    #toggle() {
        this.element.hidden = !this.element.hidden;
        this.toggle.setAttribute('aria-pressed', String(!this.element.hidden));
        this.restart();
    }

    /** Keeps a change for the next frame. Of more changes than stay visible, the batch keeps the newest. */
    #enqueue(change, batch, signal) {
        if (!batch.changes.length) requestAnimationFrame(() => signal.aborted || this.#draw(batch));
        if (batch.changes.push({ ...change, time: Date.now() }) <= changesMax) return;
        batch.changes.shift();
        batch.isCut = true;
    }

    #draw(batch) {
        if (batch.isCut) this.#owner.missed();
        for (const change of batch.changes.splice(0)) this.#show(change);
        if (batch.isCut || this.#rows.childElementCount > changesMax) this.#limit.hidden = false;
        while (this.#rows.childElementCount > changesMax) this.#rows.lastChild.remove();
        batch.isCut = false;
        this.#sign();
    }

    /** Reads the authors of the rows that are still shown, with one request at a time. */
    async #sign() {
        for (const label of this.#unsigned.keys()) if (!label.isConnected) this.#unsigned.delete(label);
        if (this.#isSigning || !this.#unsigned.size) return;
        this.#isSigning = true;
        const labels = [...this.#unsigned.keys()], revisions = [...this.#unsigned.values()];
        this.#unsigned.clear();
        const known = await this.#store.origins(revisions).catch(() => []);
        known.forEach(({ author }, index) => labels[index].textContent = author);
        setTimeout(() => {
            this.#isSigning = false;
            this.#sign();
        }, authorsMilliseconds);
    }

    #markGap() {
        if (this.#rows.firstChild?.className === 'gap') this.#rows.firstChild.remove();
        this.#prepend('gap', Date.now(), t('The watch was restarted. Earlier changes may be missing.'));
        this.#owner.missed();
    }

    #show(change) {
        const { key, value, isDeleted, isDirectory, time, revision } = change, author = authorLabel();
        if (this.#store.origins) this.#unsigned.set(author, revision);
        const link = h('a', { href: isDirectory ? this.#place.link(key) : this.#place.linkTo(key) }, readable(key));
        this.#prepend(
            isDeleted ? 'removed' : '',
            time,
            link,
            author,
            h('small', {}, isDeleted ? t('deleted') : excerpt(value)),
        );
        this.#owner.changed(change);
    }

    #prepend(kind, time, ...content) {
        this.#rows.prepend(h('li', { class: kind }, h('time', {}, clock(time)), content));
    }
}

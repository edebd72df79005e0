// The list of the folders and keys below the open prefix.

import { user } from './api.js';
import { button, h, markCurrent, number, readable, readAt } from './dom.js';
import { folderOf } from './place.js';
import { after, entryOf } from './stores.js';
import { t } from './texts.js';

/** The entries of one page. */
const pageMax = 100;

export class KeyList {
    entries = h('ul', { class: 'entries' });
    more = button(t('Show more'), () => this.#load());
    #message = h('p', { class: 'soft', role: 'status' });
    #read = readAt(() => this.reload());
    elements = [this.entries, this.#message, this.more, this.#read.element];

    #store;
    #place;
    /** The entries that are not shown yet, as the store's `list` yields them. */
    #rest;
    /** The element of each entry that is shown, by its name. */
    #shown;

    constructor(store, place) {
        this.#store = store;
        this.#place = place;
    }

    /** Reads the first page again. The promise is fulfilled when the page or a failure is shown. */
    reload() {
        this.#rest = this.#store.list(this.#place.prefix);
        this.#shown = new Map();
        this.#read.mark();
        this.entries.replaceChildren();
        return this.#load();
    }

    markOpenKey() {
        markCurrent(this.entries.querySelectorAll('a'), this.#shown.get(this.#place.key)?.firstChild);
    }

    /** Shows a change that the watch has reported. */
    apply({ key, value }) {
        const name = entryOf(this.#place.prefix, key);
        if (value !== undefined) {
            const link = (this.#shown.get(name) ?? this.#insert(name, name !== key))?.firstChild;
            link?.classList.remove('changed');
            // The next frame starts the animation again.
            requestAnimationFrame(() => link?.classList.add('changed'));
        } else if (name === key) {
            this.#shown.get(name)?.remove();
            this.#shown.delete(name);
        }
    }

    /** Adds a new entry in its place, unless that is on a page that has not been loaded. */
    #insert(name, isFolder) {
        const next = [...this.#shown.keys()].filter((each) => each > name).sort()[0];
        return next || this.more.hidden ? this.#add(name, isFolder, this.#shown.get(next)) : undefined;
    }

    /** Adds an entry before the element `next`, or at the end, and returns its element. */
    #add(name, isFolder, next = null) {
        const place = this.#place, text = readable(name.slice(folderOf(place.prefix).length)) || '""';
        const href = isFolder ? place.link(name) : place.linkTo(name, place.prefix);
        const link = h('a', { href, class: isFolder ? 'folder' : 'key' }, h('span', {}, text), h('small'));
        const item = this.entries.insertBefore(h('li', {}, link), next);
        this.#shown.set(name, item);
        this.#message.textContent = '';
        return item;
    }

    async #load() {
        const own = this.#rest, folders = [], hadFocus = document.activeElement === this.more;
        this.more.hidden = true;
        this.#tellIfEmpty(t('Loading …'));
        try {
            for (let count = 0; count < pageMax; count += 1) {
                const { value, done } = await own.next();
                if (own !== this.#rest) return;
                if (done) break;
                const [name, isFolder] = value, item = this.#add(name, isFolder);
                if (isFolder) folders.push(name);
                if (hadFocus && !count) item.firstChild.focus();
                this.more.hidden = count < pageMax - 1;
            }
            this.#tellIfEmpty(t('There are no keys here.'));
            this.markOpenKey();
            await this.#count(folders);
        } catch (failure) {
            if (own !== this.#rest) return;
            this.#message.textContent = failure.message;
            if (failure.status === 403 && this.#store.readable && user()) await this.#offerReadable();
        }
    }

    #tellIfEmpty(text) {
        this.#message.textContent = this.entries.childElementCount ? '' : text;
    }

    /** Shows how many keys these folders have, if the store can tell. */
    async #count(folders) {
        if (!folders.length || !this.#store.counts) return;
        (await this.#store.counts(folders)).forEach((count, index) => {
            this.#shown.get(folders[index]).querySelector('small').textContent = number(count);
        });
    }

    /** Gives a user without permission for this prefix links to the keys that the user may read. */
    async #offerReadable() {
        for (const { key, end } of await this.#store.readable(user()).catch(() => [])) {
            const isFolder = end === after(key), href = isFolder ? this.#place.link(key) : this.#place.linkTo(key);
            if (isFolder || !end) this.entries.append(h('li', {}, h('a', { href }, h('span', {}, readable(key)))));
        }
    }
}

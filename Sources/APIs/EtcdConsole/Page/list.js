// The list of the folders and keys below the open prefix.

import { user } from './api.js';
import { button, h, markCurrent, number, readable, readAt } from './dom.js';
import { folderOf } from './place.js';
import { after, entryOf, isInFolder } from './stores.js';
import { Summaries } from './summaries.js';
import { t } from './texts.js';

/** The number of entries on one page. */
const pageMax = 100;
/** The most deleted keys of later pages that the list remembers. Beyond that, the list is read again. */
const deletedMax = 10_000;

export class KeyList {
    entries = h('ul', { class: 'entries' });
    more = button(t('Show more'), () => this.#loading = this.#load());
    #message = h('p', { class: 'soft', role: 'status' });
    #read = readAt(() => this.reload());
    elements = [this.entries, this.#message, this.more, this.#read.element];

    #store;
    #place;
    #summaries;
    /** The entries that are not shown yet, as the store's `list` yields them. */
    #rest;
    /** The element of each entry that is shown, by its name. */
    #shown;
    /** Keys that have been deleted, and that `#rest` may still yield. */
    #deleted = new Set();
    /** Folders whose keys have changed since they were counted. */
    #uncounted = new Set();
    /** The promise of the latest `#load`. */
    #loading;

    constructor(store, place) {
        this.#store = store;
        this.#place = place;
        this.#summaries = new Summaries(store);
    }

    close() {
        this.#summaries.clear();
    }

    /** Reads the first page again. The promise is fulfilled when the page or a failure is shown. */
    reload() {
        this.#rest = this.#store.list(this.#place.prefix);
        this.#shown = new Map();
        this.#deleted.clear();
        this.#uncounted.clear();
        this.#summaries.clear();
        this.#read.mark();
        this.entries.replaceChildren();
        return this.#loading = this.#load();
    }

    markOpenKey() {
        markCurrent(this.entries.querySelectorAll('a'), this.#shown.get(this.#place.key)?.firstChild);
    }

    /** Shows a change that the watch has reported, after the page that is being read, which may be older. */
    async apply({ key, isDeleted, isDirectory }) {
        const own = this.#rest, { prefix } = this.#place;
        await this.#loading;
        // A list that was begun after the change has it already.
        if (own !== this.#rest) return;
        if (isDirectory && key.length <= prefix.length) return this.reload();
        const name = entryOf(prefix, key), isFolder = isInFolder(prefix, key);
        if (isFolder) this.#uncounted.add(name);
        if (!isDeleted) {
            this.#deleted.delete(name);
            const link = (this.#shown.get(name) ?? this.#insert(name, isFolder))?.firstChild;
            this.#summaries.changed(link);
            link?.classList.remove('changed');
            // The next frame starts the animation again.
            requestAnimationFrame(() => link?.classList.add('changed'));
        } else if (isDirectory ? name === key : !isFolder) {
            if (this.#shown.has(name)) this.#remove(name);
            else if (!this.more.hidden && this.#deleted.add(name).size > deletedMax) this.reload();
        }
    }

    /** Reads the TTLs, and counts the keys of the folders that have changed. The next call retries what fails. */
    async update() {
        this.#summaries.update();
        const folders = [...this.#uncounted].filter((name) => this.#shown.has(name));
        this.#uncounted.clear();
        await this.#count(folders).catch(() => folders.forEach((name) => this.#uncounted.add(name)));
    }

    #remove(name) {
        this.#summaries.remove(this.#shown.get(name).firstChild);
        this.#shown.get(name).remove();
        this.#shown.delete(name);
        if (this.more.hidden) this.#tellIfEmpty(this.#store.emptyText());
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
        const link = h('a', { href, class: isFolder ? 'folder' : 'key' }, h('span', {}, text));
        if (isFolder) link.append(h('small'));
        else this.#summaries.add(link, name);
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
            for (let count = 0; count < pageMax;) {
                const { value, done } = await own.next();
                if (own !== this.#rest) return;
                if (done) break;
                const [name, isFolder] = value;
                if (this.#deleted.has(name) || this.#shown.has(name)) continue;
                const item = this.#add(name, isFolder);
                if (isFolder) folders.push(name);
                if (hadFocus && !count) item.firstChild.focus();
                count += 1;
                this.more.hidden = count < pageMax;
            }
            this.#tellIfEmpty(this.#store.emptyText());
            this.markOpenKey();
            await this.#count(folders);
        } catch (failure) {
            if (own !== this.#rest) return;
            this.#message.textContent = failure.message;
            if (this.#store.isDenial(failure) && user()) await this.#offerReadable();
        }
    }

    #tellIfEmpty(text) {
        this.#message.textContent = this.entries.childElementCount ? '' : text;
    }

    /** Shows how many keys these folders have, if the store can tell, and removes those that have none. */
    async #count(folders) {
        if (!folders.length || !this.#store.counts) return;
        const own = this.#rest, counts = await this.#store.counts(folders);
        folders.forEach((name, index) => {
            if (own !== this.#rest || !this.#shown.has(name)) return;
            // A folder that has changed during the request may have keys again.
            if (!counts[index] && !this.#uncounted.has(name)) this.#remove(name);
            else this.#shown.get(name).querySelector('small').textContent = number(counts[index]);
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

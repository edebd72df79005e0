// The list of recent changes below a folder, with the buttons that restore a key, or show an undo.

import { authorLabel } from './authors.js';
import { showCommand, word } from './command.js';
import { difference } from './difference.js';
import { button, h, moment, number, readable } from './dom.js';
import { dialog, notice } from './editor.js';
import { changesOf, Compacted, namesMax, newestRevision, Past, unconfirmed } from './history.js';
import { v3 } from './stores.js';
import { t } from './texts.js';

/** The number of revisions to search before the page asks whether to continue with older ones. */
const stepMin = 50_000;
/** The number of entries on one page, and the most entries that are shown at once. */
const pageMax = 50, shownMax = 1000;

/** Adds advice to a failure that was caused by a compaction of the older values. */
const explained = (failure) =>
    failure instanceof Compacted || /compacted/.test(failure.message)
        ? new Error(
            t(
                'The older values have been compacted. {0} can restore them from a backup.',
                'etcd-swift ctl undo --from-backup',
            ),
        )
        : failure;

function summary({ count, deleted }) {
    if (deleted === count) return t('{0} keys deleted', number(count));
    return deleted
        ? t('{0} keys, {1} of them deleted', number(count), number(deleted))
        : t('{0} keys written', number(count));
}

/** Returns the text for the authors of an entry. A known author never stands for revisions of unknown ones. */
function authorsText({ authors }) {
    const all = [...new Set(authors.values())];
    if (all.length === 1) return all[0];
    const names = all.slice(0, namesMax).map((each) => each || t('not known')).join(', ');
    return all.length > namesMax ? `${names} ${t('and {0} more', number(all.length - namesMax))}` : names;
}

/** A list that makes its rows a page at a time. */
function paged(items, row) {
    const list = h('ul', { class: 'rows' });
    const more = button(t('Show more'), extend);
    function extend() {
        list.append(...items.slice(list.childElementCount, list.childElementCount + 2 * pageMax).map(row));
        more.hidden = list.childElementCount === items.length;
    }
    extend();
    return h('div', { class: 'paged' }, list, more);
}

/** The tool that lists the revisions with changes below a prefix, the newest first. */
export class RecentChanges {
    #list = h('ol', { class: 'revisions' });
    #state = h('p', { class: 'soft', role: 'status' });
    #doubt = h('p', { class: 'note warn', hidden: true }, unconfirmed());
    #tool;
    #task;
    #past;

    /** `tool` is what `folderTools` gives to each of its tools. */
    constructor(tool) {
        this.#tool = tool;
        this.#task = tool.task(t('Show older changes'), (stop) => this.#load(stop));
        this.elements = [this.#doubt, this.#list, this.#state, this.#task.controls];
        this.#task.start();
    }

    #undo(from, to) {
        const title = from === to
            ? t('Undo revision {0}', number(to))
            : t('Undo the revisions {0} to {1}', number(from), number(to));
        const { prefix } = this.#tool, revisions = from === to ? to : `${from}..${to}`;
        const separator = /^(-|true$|false$)/i.test(prefix) ? '-- ' : '';
        showCommand(title, `undo --revision ${revisions} --prefix ${separator}${word(prefix)}`);
    }

    /** Offers to write the value that one change has replaced, even if the key has changed again. */
    async #restore({ key, revision }) {
        const title = t('Restore the value before revision {0}', number(revision));
        const fields = [h('p', { class: 'mono' }, readable(key))];
        try {
            const [old, now] = await Promise.all([v3.get(key, revision - 1), v3.get(key)]);
            // A value with a lease belongs to the holder of that lease.
            if (Number(old.lease) || Number(now?.lease)) throw new Error(t('The key had or has a lease.'));
            dialog(title, t('Restore'), [...fields, ...difference(now?.value ?? '', old.value)], async () => {
                const isDone = await v3.put(key, old.value, now) || (await v3.get(key))?.value === old.value;
                if (!isDone) throw new Error(t('The key has changed in the meantime.'));
                this.#restart();
            });
        } catch (failure) {
            notice(title, ...fields, h('p', { class: 'bad', role: 'alert' }, explained(failure).message));
        }
    }

    #restart() {
        this.#tool.refresh();
        this.#past = undefined;
        this.#task.start();
    }

    /** `run` is the entry of the change if that has several revisions. */
    #row(change, run) {
        return h(
            'li',
            { class: change.isDeleted ? 'removed' : '' },
            h('a', { class: 'mono', href: this.#tool.linkTo(change.key) }, readable(change.key)),
            h('small', {}, change.isDeleted ? t('deleted') : change.isCreated ? t('created') : t('changed')),
            run && h('small', {}, t('Revision: {0}', number(change.revision))),
            run && authorLabel(run.authors.get(change.revision)),
            !change.isCreated && this.#tool.isWritable() && button(t('Restore'), () => this.#restore(change)),
        );
    }

    /** Returns the summary of an entry, which reads its changes when the user opens it. */
    #folded(entry) {
        const { prefix, signal } = this.#tool, content = h('div', { class: 'soft' }, t('Loading …'));
        const ontoggle = async ({ target }) => {
            // A closed list holds no keys.
            if (!target.open) return content.replaceChildren(t('Loading …'));
            try {
                const changes = await changesOf(prefix, entry.from, entry.to, signal);
                changes.sort((a, b) => b.revision - a.revision);
                content.replaceChildren(paged(changes, (each) => this.#row(each, entry.from < entry.to && entry)));
            } catch (failure) {
                content.replaceChildren(explained(failure).message);
            }
        };
        const title = h('summary', { class: entry.deleted ? 'lost' : '' }, summary(entry));
        return h('details', { ontoggle }, title, content);
    }

    #item(entry) {
        const { from, to } = entry;
        const title = from === to
            ? t('Revision: {0}', number(to))
            : t('Revisions: {0} to {1}', number(from), number(to));
        const action = this.#tool.isWritable() && button(t('Undo'), () => this.#undo(from, to));
        const time = h('time', {}, entry.time ? moment(entry.time) : t('time unknown'));
        const header = h('header', {}, h('b', {}, title), time, authorLabel(authorsText(entry)), action);
        if (entry.count > namesMax) return h('li', {}, header, this.#folded(entry));
        return h('li', {}, header, h('ul', { class: 'rows' }, entry.first.map((each) => this.#row(each))));
    }

    #showState() {
        const past = this.#past, first = Math.max(past.next + 1, past.compacted ?? 0);
        const span = [number(past.isAtEnd && !past.compacted ? 1 : first), number(past.newest)];
        const extent = !past.isCertain
            ? t('It is not known whether the revisions {0} to {1} have changes that are not listed.', ...span)
            : this.#list.childElementCount
            ? t('These are the changes of the revisions {0} to {1}.', ...span)
            : t('No changes were found in the revisions {0} to {1}.', ...span);
        const end = past.isAtEnd && past.compacted &&
            t('The history before revision {0} has been compacted.', number(past.compacted));
        this.#doubt.hidden = past.isCertain;
        this.#state.textContent = [first <= past.newest && extent, end].filter(Boolean).join(' ');
    }

    /** Adds a page of entries, and returns whether older revisions are left. */
    async #load(stop) {
        if (!this.#past) {
            this.#list.replaceChildren();
            this.#state.textContent = '';
            const newest = await newestRevision(this.#tool.prefix);
            stop.throwIfAborted();
            this.#past = new Past(this.#tool.prefix, newest);
        }
        const past = this.#past, floor = past.next - stepMin;
        if (this.#list.childElementCount >= shownMax) {
            this.#list.replaceChildren();
            past.newest = past.next;
        }
        for (let count = 0; !past.isAtEnd && past.next > floor && count < pageMax;) {
            const entries = await past.older(pageMax - count, floor, stop);
            count += entries.length;
            this.#list.append(...entries.map((each) => this.#item(each)));
            this.#showState();
        }
        this.#showState();
        return !past.isAtEnd;
    }
}

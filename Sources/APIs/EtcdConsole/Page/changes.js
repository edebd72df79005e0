// The recent changes below a folder, and the restoration of what they have deleted or overwritten.

import { button, h, moment, number, readable } from './dom.js';
import { changesOf, Compacted, namesMax, newestRevision, Past, revisionsMax, times, unconfirmed } from './history.js';
import { paged, preview } from './preview.js';
import { t } from './texts.js';
import { bytesOf, heldBytesMax, records, tooLarge } from './writer.js';

/** After so many revisions, the page asks before it reads older ones. */
const stepMin = 50_000;
/** After so many entries, older ones take their place. */
const shownMax = 1000;

async function allChanges(prefix, revision, signal) {
    const changes = [];
    let bytes = 0;
    await changesOf(prefix, revision, (change) => {
        bytes += bytesOf(change);
        if (bytes > heldBytesMax) throw tooLarge('undo');
        changes.push(change);
    }, signal);
    return changes;
}

/** The items that take changes of one revision back. Newer values are spared, unless `isChosen`. */
async function restoration(prefix, changes, isChosen, signal) {
    const keys = changes.map((each) => each.key);
    const before = await records(keys, changes[0].revision - 1, 'undo', signal);
    const revision = await newestRevision(prefix);
    const present = await records(keys, revision, 'undo', signal);
    let warning;
    const items = changes.map((change, index) => {
        const old = before[index], now = present[index], item = { key: change.key, value: old?.value, now };
        if (!old) return { ...item, skip: t('It did not exist before.') };
        if (old.lease !== '0') return { ...item, skip: t('It had a lease.') };
        if (change.isDeleted ? !now : now?.revision === change.revision) return item;
        warning = isChosen && t('It has changed again since.');
        return isChosen ? item : { ...item, skip: t('It has changed again since.') };
    });
    return { items, revision, warning };
}

/** A failure that says what still helps if the older values are gone. */
const explained = (failure) =>
    failure instanceof Compacted || /compacted/.test(failure.message)
        ? new Error(
            t(
                'The older values have been compacted. {0} takes them from a backup.',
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

    /** Returns a button that restores one change, or all of its revision. */
    #restorer(text, revision, change) {
        const { prefix, isWritable } = this.#tool;
        async function prepare(stop) {
            try {
                const changes = change ? [change] : await allChanges(prefix, revision, stop);
                return await restoration(prefix, changes, Boolean(change), stop);
            } catch (failure) {
                throw explained(failure);
            }
        }
        const title = t('Restore the values before revision {0}', number(revision));
        return isWritable() && button(text, () => preview(title, t('Restore'), prepare, () => this.#restart()));
    }

    #restart() {
        this.#tool.refresh();
        this.#past = undefined;
        this.#task.start();
    }

    #row(change) {
        return h(
            'li',
            { class: change.isDeleted ? 'removed' : '' },
            h('a', { class: 'mono', href: this.#tool.linkTo(change.key) }, readable(change.key)),
            h('small', {}, change.isDeleted ? t('deleted') : change.isCreated ? t('created') : t('changed')),
            !change.isCreated && this.#restorer(t('Restore'), change.revision, change),
        );
    }

    /** Returns the summary of an entry, which reads its changes when the user opens it. */
    #folded(found) {
        const { prefix, signal } = this.#tool, content = h('div', { class: 'soft' }, t('Loading …'));
        const ontoggle = async ({ target }) => {
            // A closed list holds no keys.
            if (!target.open) return content.replaceChildren(t('Loading …'));
            try {
                content.replaceChildren(
                    paged(await allChanges(prefix, found.revision, signal), (each) => this.#row(each)),
                );
            } catch (failure) {
                content.replaceChildren(explained(failure).message);
            }
        };
        const title = h('summary', { class: found.deleted ? 'lost' : '' }, summary(found));
        return h('details', { ontoggle }, title, content);
    }

    #entry(found) {
        const all = found.count > 1 && found.created < found.count && this.#restorer(t('Restore all'), found.revision);
        const header = h('header', {}, h('b', {}, t('Revision: {0}', number(found.revision))), h('time'), all);
        if (found.count > namesMax) return h('li', {}, header, this.#folded(found));
        return h('li', {}, header, h('ul', { class: 'rows' }, found.first.map((each) => this.#row(each))));
    }

    async #append(found) {
        if (!found.length) return;
        const entries = found.map((each) => this.#entry(each));
        this.#list.append(...entries);
        const all = await times(found.map((each) => each.revision)).catch(() => []);
        all.forEach((time, index) => {
            entries[index].querySelector('time').textContent = time ? moment(time) : t('time unknown');
        });
    }

    #showState() {
        const past = this.#past, first = Math.max(past.to + 1, past.compacted ?? 0);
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
        const past = this.#past, last = past.to - stepMin;
        if (this.#list.childElementCount >= shownMax) {
            this.#list.replaceChildren();
            past.newest = past.to;
        }
        for (let count = 0; !past.isAtEnd && past.to > last && count < revisionsMax / 2;) {
            const found = await past.older(stop);
            count += found.length;
            this.#append(found);
            this.#showState();
        }
        this.#showState();
        return !past.isAtEnd;
    }
}

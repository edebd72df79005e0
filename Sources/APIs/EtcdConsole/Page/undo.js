// Computes the writes that undo past changes, as items for `preview`.

import { number } from './dom.js';
import { changesOf, newestRevision, readChanges, unconfirmed } from './history.js';
import { t } from './texts.js';
import { records } from './writer.js';

/** Returns the item that gives a key its `old` record, or deletes it if there was none. Keys of leases are skipped. */
function itemOf(key, old, now) {
    const item = { key, value: old?.value, now };
    if (old) return { ...item, skip: old.lease !== '0' && t('The key had a lease.') };
    return { ...item, skip: now && now.lease !== '0' && t('The key has a lease.') };
}

/** Returns the items that give keys their state before revision `first`, and the `revision` of the present keys. */
async function itemsBefore(prefix, keys, first, signal) {
    const before = await records(keys, first - 1, 'undo', signal);
    const revision = await newestRevision(prefix);
    const present = await records(keys, revision, 'undo', signal);
    return { items: keys.map((key, index) => itemOf(key, before[index], present[index])), revision };
}

/** Whether the present record of a key shows that this change was not its last one. */
const isOutdated = (change, now) => now ? now.revision !== change.revision : !change.isDeleted;

/** Prepares the restoration of the value that one change has replaced, even if the key has changed again. */
export async function restoration(prefix, change, signal) {
    const { items, revision } = await itemsBefore(prefix, [change.key], change.revision, signal);
    return { items, revision, warning: isOutdated(change, items[0].now) && t('The key has changed again since.') };
}

/**
 * Prepares the undo of the revisions `from` to `to` below a prefix. Each key that they have changed gets the state
 * that it had before them, so keys that they have created are deleted. Keys that have changed since are skipped.
 */
export async function undo(prefix, from, to, signal) {
    const newest = await newestRevision(prefix);
    if (to > newest) throw new Error(t('The newest revision is {0}.', number(newest)));
    const changes = await changesOf(prefix, from, to, signal);
    if (!changes.length) return { items: [], revision: newest };
    const last = new Map(changes.map((change) => [change.key, change]));
    const { items, revision } = await itemsBefore(prefix, [...last.keys()], changes[0].revision, signal);

    // Only the history tells whether a key that is absent was created and deleted again.
    const take = (change) => {
        if (last.has(change.key)) last.set(change.key, change);
    };
    const isCertain = revision === to || items.every((each) => each.now) ||
        await readChanges(prefix, to + 1, revision, take, signal);
    for (const item of items) {
        const change = last.get(item.key);
        if (change.revision > to || isOutdated(change, item.now)) item.skip = t('The key has changed again since.');
    }
    return { items, revision, warning: !isCertain && unconfirmed() };
}

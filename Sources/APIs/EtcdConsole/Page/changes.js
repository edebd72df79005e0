// The recent changes below a folder, and the restoration of what they have deleted or overwritten.

import { h, moment, number, readable } from './dom.js';
import { changesOf, Compacted, namesMax, newestRevision, Past, revisionsMax, times } from './history.js';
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

export function recentChanges({ prefix, linkTo, isWritable, refresh, task, signal }) {
    const list = h('ol', { class: 'revisions' });
    const state = h('p', { class: 'soft', role: 'status' });
    const doubt = h(
        'p',
        { class: 'note warn', hidden: true },
        t('Changes may be missing: without a WebSocket, the member cannot confirm that it has sent all.'),
    );
    const { controls, start } = task(t('Show older changes'), load);
    let past;

    /** A button that restores one change, or all of its revision. */
    function restorer(text, revision, change) {
        async function prepare(stop) {
            const changes = change ? [change] : await allChanges(prefix, revision, stop);
            return restoration(prefix, changes, Boolean(change), stop);
        }
        return isWritable() && h('button', {
            type: 'button',
            onclick: () =>
                preview(
                    t('Restore the values before revision {0}', number(revision)),
                    t('Restore'),
                    (stop) =>
                        prepare(stop).catch((failure) => {
                            throw explained(failure);
                        }),
                    () => {
                        refresh();
                        past = undefined;
                        start();
                    },
                ),
        }, text);
    }

    const row = (change) =>
        h(
            'li',
            { class: change.isDeleted ? 'removed' : '' },
            h('a', { class: 'mono', href: linkTo(change.key) }, readable(change.key)),
            h('small', {}, change.isDeleted ? t('deleted') : change.isCreated ? t('created') : t('changed')),
            !change.isCreated && restorer(t('Restore'), change.revision, change),
        );

    function folded(found) {
        const content = h('div', { class: 'soft' }, t('Loading …'));
        async function ontoggle({ target }) {
            // A closed list holds no keys.
            if (!target.open) return content.replaceChildren(t('Loading …'));
            try {
                content.replaceChildren(paged(await allChanges(prefix, found.revision, signal), row));
            } catch (failure) {
                content.replaceChildren(explained(failure).message);
            }
        }
        return h(
            'details',
            { ontoggle },
            h('summary', { class: found.deleted ? 'lost' : '' }, summary(found)),
            content,
        );
    }

    const entry = (found) =>
        h(
            'li',
            {},
            h(
                'header',
                {},
                h('b', {}, t('Revision: {0}', number(found.revision))),
                h('time'),
                found.count > 1 && found.created < found.count && restorer(t('Restore all'), found.revision),
            ),
            found.count > namesMax ? folded(found) : h('ul', { class: 'rows' }, found.first.map(row)),
        );

    function append(found) {
        const entries = found.map(entry);
        list.append(...entries);
        if (!found.length) return;
        times(found.map((each) => each.revision)).then((all) =>
            all.forEach((time, index) => {
                entries[index].querySelector('time').textContent = time ? moment(time) : t('time unknown');
            }), () => {});
    }

    function showState() {
        doubt.hidden = past.isCertain;
        const first = Math.max(past.to + 1, past.compacted ?? 0);
        const span = [number(past.isAtEnd && !past.compacted ? 1 : first), number(past.newest)];
        state.textContent = [
            first <= past.newest &&
            (list.childElementCount
                ? t('These are the changes of the revisions {0} to {1}.', ...span)
                : t('No changes were found in the revisions {0} to {1}.', ...span)),
            past.isAtEnd && past.compacted &&
            t('The history before revision {0} has been compacted.', number(past.compacted)),
        ].filter(Boolean).join(' ');
    }

    async function load(stop) {
        if (!past) {
            list.replaceChildren();
            state.textContent = t('Loading …');
            const newest = await newestRevision(prefix);
            stop.throwIfAborted();
            past = new Past(prefix, newest);
        }
        if (list.childElementCount >= shownMax) {
            list.replaceChildren();
            past.newest = past.to;
        }
        const last = past.to - stepMin;
        for (let count = 0; !past.isAtEnd && past.to > last && count < revisionsMax / 2;) {
            const found = await past.older(stop);
            count += found.length;
            append(found);
            showState();
        }
        showState();
        return !past.isAtEnd;
    }

    start();
    return [doubt, list, state, controls];
}

// The dialog of an undo, a restore or an import. It first previews the writes, and then shows their results.

import { user } from './api.js';
import { difference } from './difference.js';
import { button, h, number, readable } from './dom.js';
import { t } from './texts.js';
import { excerpt } from './value.js';
import { checkRoom, isDeletion, isUnchanged, line, write } from './writer.js';

const pageMax = 100;

/** The dialog that has begun to write and was not closed, as `{box, user}`. */
let unread;

/** Shows the dialog with unread results again, after an expired session has closed it. */
export function showUnread() {
    if (unread?.user !== user() || unread.box.isConnected) return;
    unread.box.removeAttribute('open');
    document.body.append(unread.box);
    unread.box.showModal();
}

/** A list that makes its rows a page at a time. */
export function paged(items, row) {
    const list = h('ul', { class: 'rows' });
    const more = button(t('Show more'), extend);
    function extend() {
        list.append(...items.slice(list.childElementCount, list.childElementCount + pageMax).map(row));
        more.hidden = list.childElementCount === items.length;
    }
    extend();
    return h('div', { class: 'paged' }, list, more);
}

/** Returns a collapsible section that creates its content when it is first opened. */
function folded(title, content, isOpen) {
    const fill = () => {
        if (box.open && box.childElementCount === 1) box.append(h('div', {}, content()));
    };
    const box = h('details', { open: isOpen, ontoggle: fill }, h('summary', {}, title));
    fill();
    return box;
}

const label = ({ key, note }) => [h('span', { class: 'mono' }, readable(key)), note && h('small', {}, note)];
const plain = (item) => h('li', {}, label(item));
const withValue = (item) => plain({ ...item, note: excerpt(item.value ?? item.now.value) });

function changed(item, index) {
    const note = item.now.lease === '0'
        ? undefined
        : t('The key has a lease now. It will lose the lease, and no longer expire.');
    if (item.now.value === item.value) return plain({ ...item, note });
    return h('li', {}, folded(label({ ...item, note }), () => difference(item.now.value, item.value), index < 3));
}

const group = (title, items, row = plain, isOpen = items.length <= 10) =>
    items.length > 0 &&
    folded(t('{0}: {1}', title, number(items.length)), () => paged(items, row), isOpen);

/** Sorts items by what is to happen. `skip` is the reason why an item must not be written. */
function sorted(items) {
    const plan = { create: [], change: [], remove: [], unchanged: [], skipped: [] };
    for (const item of items) {
        if (isUnchanged(item)) plan.unchanged.push(item);
        else if (item.skip) plan.skipped.push({ key: item.key, note: item.skip });
        else if (isDeletion(item)) plan.remove.push(item);
        else plan[item.now ? 'change' : 'create'].push(item);
    }
    return plan;
}

const wantedOf = (plan) => [...plan.create, ...plan.change, ...plan.remove];

/**
 * Offers the unwritten items as a file for import, because a compaction may delete their values before the
 * user retries.
 */
function asFile(all) {
    // A file for import has no deletions.
    const items = all.filter((each) => !isDeletion(each));
    if (!items.length) return undefined;
    const file = new Blob([`{"keys":[\n${items.map(({ key, value }) => line({ key, value })).join(',\n')}\n]}\n`]);
    return h(
        'a',
        { href: URL.createObjectURL(file), download: 'etcd-rest.json' },
        t('Save the rest as a file for import'),
    );
}

function report({ written, overtaken, refused, unknown, left, failure }, { skipped }, total) {
    const isWhole = written.length === total && !skipped.length, deleted = written.filter(isDeletion);
    const counts = [number(written.length), number(total + skipped.length)];
    return [
        h(
            'p',
            { class: isWhole ? 'note' : 'note warn' },
            deleted.length
                ? t('Keys written or deleted: {0} of {1}.', ...counts)
                : t('Keys written: {0} of {1}.', ...counts),
        ),
        failure && h('p', { class: 'bad' }, failure.message),
        unknown.length + left.length > 0 &&
        h(
            'p',
            {},
            t('Start again to preview the keys that still differ, and to write them.'),
            ' ',
            asFile([...unknown, ...left]),
        ),
        group(t('Result unknown'), unknown),
        group(t('Not written (changed since the preview)'), overtaken),
        group(t('Not written (rejected by the member)'), refused),
        group(t('Not written (stopped early)'), left),
        group(t('Skipped'), skipped),
        group(t('Written'), written.filter((each) => !isDeletion(each)), plain, false),
        group(t('Deleted'), deleted, plain, false),
    ];
}

/** Returns what a plan would do, for the user to confirm. */
function proposal(plan, revision, warning) {
    const leased = plan.change.filter((each) => each.now.lease !== '0').length;
    return [
        h('p', { class: 'soft' }, t('Compared with revision {0}.', number(revision))),
        plan.remove.length > 0
            ? h(
                'p',
                { class: 'note warn' },
                t('Keys that did not exist before, and will be deleted: {0}.', number(plan.remove.length)),
            )
            : h('p', { class: 'soft' }, t('No key is deleted.')),
        warning && h('p', { class: 'note warn' }, warning),
        leased > 0 && h('p', { class: 'note warn' }, t('Keys that lose their lease: {0}.', number(leased))),
        !wantedOf(plan).length && h('p', {}, t('There is nothing to write.')),
        group(t('To delete'), plan.remove, withValue),
        group(t('To change'), plan.change, changed),
        group(t('To create'), plan.create, withValue),
        group(t('Skipped'), plan.skipped),
        group(t('Unchanged'), plan.unchanged, plain, false),
    ];
}

const progress = (count, total) => [
    h('progress', { max: total, value: count }),
    h('p', { role: 'status' }, t('Writing: {0} of {1} …', number(count), number(total))),
];

/**
 * Shows what `prepare(signal)` wants to write, and writes it on request. That returns the `items`, the
 * `revision` at which it has read the present keys, and perhaps a `warning`.
 */
export async function preview(title, verb, prepare, afterWrites) {
    const stop = new AbortController();
    let isWriting = false;
    const content = h('div', { class: 'content' }, h('p', { class: 'soft' }, t('Loading …')));
    const problem = h('p', { class: 'bad', role: 'alert' });
    const leave = button(t('Cancel'), () => isWriting ? stop.abort() : box.close());
    const confirm = h('button', { type: 'button', class: 'primary', hidden: true }, verb);
    const box = h(
        'dialog',
        { class: 'preview', 'aria-label': title, onclose },
        h('h2', {}, title),
        content,
        problem,
        h('footer', {}, leave, confirm),
    );
    const show = (...children) => content.replaceChildren(...children.filter(Boolean));

    function onclose() {
        stop.abort();
        // The user must see the results of the writes, so the dialog stays open.
        if (isWriting) return box.showModal();
        unread = undefined;
        box.remove();
    }

    async function run(plan, items) {
        const advance = (count) => show(...progress(count, items.length));
        isWriting = confirm.hidden = true;
        unread = { box, user: user() };
        leave.textContent = t('Stop');
        advance(0);
        try {
            show(...report(await write(items, stop.signal, advance), plan, items.length));
            afterWrites();
        } catch (failure) {
            show();
            problem.textContent = failure.message;
        }
        isWriting = false;
        leave.textContent = t('Close');
        leave.focus();
    }

    document.body.append(box);
    box.showModal();
    try {
        const { items, revision, warning } = await prepare(stop.signal);
        const plan = sorted(items), wanted = wantedOf(plan);
        show(...proposal(plan, revision, warning));
        if (!wanted.length) return;
        await checkRoom(wanted);
        confirm.addEventListener('click', () => run(plan, wanted), { once: true });
        confirm.hidden = false;
    } catch (failure) {
        if (!content.querySelector('details')) show();
        problem.textContent = failure.message;
    }
}

// The browser of one key space: folders, a key with its value and history, live changes.

import { escape, toBytes, toText, unescape, user } from './api.js';
import { difference } from './difference.js';
import { clock, h, markCurrent, moment, number, readable, readAt, remaining, size } from './dom.js';
import { dialog, edit, isEditable, resume } from './editor.js';
import { folderTools } from './folder.js';
import { after, entryOf } from './stores.js';
import { t } from './texts.js';
import { forms, rendered } from './value.js';

/** Entries of one page of a list, and changes that stay visible. */
const pageMax = 100, changesMax = 200;

const folderOf = (key) => key.slice(0, key.lastIndexOf('/') + 1);

export function browser(name, store, isWritable) {
    let prefix, key, pages, shown, watch;
    const link = (prefix, rest) => `#${name}:${escape(prefix)}${rest === undefined ? '' : ':' + escape(rest)}`;
    const linkTo = (key) => link(folderOf(key), key.slice(folderOf(key).length));

    // MARK: list

    const address = h('input', {
        type: 'text',
        'aria-label': t('Key or prefix'),
        placeholder: t('Key or prefix'),
        autocomplete: 'off',
        autocapitalize: 'off',
        spellcheck: 'false',
    });
    const crumbs = h('nav', { class: 'crumbs', 'aria-label': t('Path') });
    const entries = h('ul', { class: 'entries' });
    const more = h('button', { type: 'button', onclick: () => load() }, t('Show more'));
    const message = h('p', { class: 'soft', role: 'status' });
    const live = h('button', { type: 'button', 'aria-pressed': 'false', onclick: toggleWatch }, t('Watch'));

    const read = readAt(() => list());
    const tools = store.ranges && folderTools(link, isWritable, list);

    function entry(each, isFolder) {
        const text = readable(each.slice(folderOf(prefix).length)) || '""';
        return h(
            'li',
            {},
            h(
                'a',
                {
                    href: isFolder ? link(each) : link(prefix, each.slice(prefix.length)),
                    class: isFolder ? 'folder' : 'key',
                },
                h('span', {}, text),
                h('small'),
            ),
        );
    }

    async function load() {
        const own = pages;
        const folders = [];
        const hadFocus = document.activeElement === more;
        more.hidden = true;
        message.textContent = entries.childElementCount ? '' : t('Loading …');
        try {
            for (let count = 0; count < pageMax; count += 1) {
                const { value, done } = await own.next();
                if (own !== pages) return;
                if (done) {
                    message.textContent = entries.childElementCount ? '' : t('There are no keys here.');
                    break;
                }
                message.textContent = '';
                const item = entry(...value);
                shown.set(value[0], item);
                entries.append(item);
                if (value[1]) folders.push(value[0]);
                if (hadFocus && !count) item.firstChild.focus();
                more.hidden = count < pageMax - 1;
            }
            mark();
            const counts = folders.length && store.counts ? await store.counts(folders) : [];
            counts.forEach((count, index) => {
                shown.get(folders[index]).querySelector('small').textContent = number(count);
            });
        } catch (failure) {
            if (own !== pages) return;
            message.textContent = failure.message;
            if (failure.status === 403 && store.readable && user()) await offerReadable();
        }
    }

    /** A user without permission for this prefix gets links to the keys that it may read. */
    async function offerReadable() {
        for (const each of await store.readable(user()).catch(() => [])) {
            const isFolder = each.end === after(each.key);
            if (isFolder || !each.end) {
                entries.append(
                    h(
                        'li',
                        {},
                        h(
                            'a',
                            { href: isFolder ? link(each.key) : linkTo(each.key) },
                            h('span', {}, readable(each.key)),
                        ),
                    ),
                );
            }
        }
    }

    function list() {
        pages = store.list(prefix);
        shown = new Map();
        read.mark();
        entries.replaceChildren();
        return load();
    }

    function mark() {
        markCurrent(entries.querySelectorAll('a'), shown.get(key)?.firstChild);
    }

    function showPath() {
        address.value = toText(prefix) ?? '';
        let start = '';
        // A slash at the start belongs to the first folder.
        const parts = prefix === store.root ? [] : prefix.match(/^\/?[^/]*\/?|[^/]*\/|[^/]+$/g);
        crumbs.replaceChildren(
            h('a', { href: link(store.root) }, t('All keys')),
            ...parts.map((part) => {
                start += part;
                return h('a', { href: link(start) }, readable(part));
            }),
        );
        markCurrent(crumbs.children, crumbs.lastChild);
    }

    /** Opens the key with this name, or lists the keys that start with it. */
    async function visit(event) {
        event.preventDefault();
        let text = toBytes(address.value);
        if (!text.startsWith(store.root)) text = store.root + text;
        const isKey = text && !text.endsWith('/') && await store.get(text).catch(() => undefined);
        location.hash = isKey ? linkTo(text) : link(text);
    }

    /** Moves through the list as in a file manager. */
    function move(event) {
        const links = [...entries.querySelectorAll('a')];
        const index = links.indexOf(document.activeElement);
        const target = { ArrowDown: index + 1, ArrowUp: index - 1, Home: 0, End: links.length - 1 }[event.key];
        if (index < 0 && (event.target !== address || event.key !== 'ArrowDown')) return;
        if (target !== undefined) (links[target] ?? (target < 0 ? address : more)).focus();
        else if (event.key === 'ArrowRight') links[index].click();
        else if (event.key === 'ArrowLeft') location.hash = link(folderOf(prefix.slice(0, -1)));
        else return;
        event.preventDefault();
    }

    // MARK: key

    const detail = h('article', { class: 'card detail', 'aria-label': t('Key'), hidden: true });

    /** Nothing moves under the reader: a new value is shown on request. */
    const news = h('span');
    const newer = h(
        'p',
        { class: 'note', role: 'status', hidden: true },
        news,
        ' ',
        h('button', { type: 'button', onclick: () => open() }, t('Show the latest')),
    );
    const ttl = h('dd');

    /** The key as it was last opened, in the form `{key, record}`. */
    let opened, isChecking = false;

    function tell(text) {
        newer.hidden = !text;
        if (news.textContent !== text) news.textContent = text;
    }

    /** Shows the latest record of the key, and returns it. */
    async function open() {
        const wanted = key;
        opened = undefined;
        try {
            const record = await store.get(wanted);
            if (wanted !== key) return undefined;
            opened = { key, record };
            tell('');
            ttl.textContent = '–';
            show(record, record);
            showTimeLeft(record);
            return record;
        } catch (failure) {
            if (wanted !== key) return undefined;
            tell(failure.message);
            detail.replaceChildren(head(), newer);
        }
    }

    /** Tells whether the open key still is as it is shown. */
    async function check() {
        const own = opened;
        if (!own || own.key !== key || isChecking) return;
        isChecking = true;
        try {
            const now = await store.get(key, 0, true);
            if (own !== opened) return;
            const isSame = now?.revision === own.record?.revision;
            tell(isSame ? '' : now ? t('There is a newer value.') : t('The key has been deleted.'));
            await showTimeLeft(isSame && now ? { ...now, lease: own.record.lease } : now);
        } catch (failure) {
            if (own !== opened) return;
            tell(t('This may be out of date: {0}', failure.message));
            ttl.textContent = t('not known');
        } finally {
            isChecking = false;
        }
    }

    /** Only the member knows whether a lease was renewed, so the page does not count down. */
    async function showTimeLeft(record) {
        const own = opened;
        const left = record?.lease > 0 ? await store.remaining(record.lease).catch(() => undefined) : record?.ttl;
        if (own === opened) ttl.textContent = left === undefined ? '–' : left < 0 ? t('expired') : remaining(left);
    }

    function head(...buttons) {
        return h(
            'header',
            {},
            h('h2', {}, readable(key)),
            ...buttons,
            h('a', { class: 'button close', href: link(prefix), 'aria-label': t('Close') }, '×'),
        );
    }

    /** Shows a record, which may be an older one than `latest`. */
    function show(record, latest, chosen) {
        if (!record) {
            return detail.replaceChildren(
                head(),
                newer,
                h('p', { class: 'soft' }, t('This key does not exist.')),
                store.previous
                    ? h(
                        'p',
                        { class: 'soft' },
                        t(
                            'If it was deleted, {0} lists its values, and {1} can restore it.',
                            'etcd-swift ctl history',
                            'etcd-swift ctl undo',
                        ),
                    )
                    : '',
                tools ? h('p', {}, tools.changesOf(key)) : '',
            );
        }
        const isLatest = record === latest;
        const all = forms(record.value), form = all.includes(chosen) ? chosen : all[0];
        const names = { json: 'JSON', text: t('Text'), hex: t('Hex') };
        const facts = [
            [t('Revision'), number(record.revision)],
            [t('First revision'), number(record.created)],
            record.version && [t('Version'), number(record.version)],
            [t('Size'), size(record.value.length)],
        ].filter(Boolean).map(([term, value]) => h('div', {}, h('dt', {}, term), h('dd', {}, value)));
        if (store.time) facts.push(h('div', {}, h('dt', {}, t('Changed')), h('dd', {}, timeOf(record))));
        if (isLatest && (record.ttl || record.lease > 0)) facts.push(h('div', {}, h('dt', {}, t('Expires in')), ttl));
        detail.replaceChildren(
            head(
                ...(isWritable() && isLatest
                    ? [
                        isEditable(record) && h('button', { type: 'button', onclick: editLatest }, t('Edit')),
                        h('button', { type: 'button', class: 'danger', onclick: () => remove(record) }, t('Delete')),
                    ]
                    : []),
                // A value of a lease belongs to the holder of that.
                isWritable() && !isLatest && record.lease === '0' && latest.lease === '0' &&
                    h('button', { type: 'button', onclick: () => restore(record, latest) }, t('Restore')),
            ),
            h('dl', { class: 'facts' }, facts),
            newer,
            isLatest ? '' : h(
                'p',
                { class: 'note' },
                t('This is an older value.'),
                ' ',
                h('button', { type: 'button', onclick: () => show(latest, latest, form) }, t('Show the latest')),
            ),
            h(
                'div',
                { class: 'forms', role: 'group', 'aria-label': t('Form') },
                all.map((each) =>
                    h('button', {
                        type: 'button',
                        'aria-pressed': String(each === form),
                        onclick: () => show(record, latest, each),
                    }, names[each])
                ),
            ),
            ...rendered(record.value, form),
            isLatest
                ? ''
                : h('section', {}, h('h3', {}, t('Changes since this value')), difference(record.value, latest.value)),
            store.previous ? history(record, latest, form) : '',
        );
    }

    /** An element that shows when a record was written, as soon as the member has said so. */
    function timeOf({ revision }) {
        const output = h('time', {}, '–');
        store.time(revision).then((time) => {
            if (time) output.textContent = moment(time);
        }, () => {});
        return output;
    }

    function history(record, latest, form) {
        const items = h('ol', {}), note = h('p', { class: 'soft' });
        let oldest = record;
        const older = h('button', { type: 'button' }, t('Show more'));
        async function load(most) {
            note.textContent = '';
            try {
                for (let count = 0; count < most && oldest; count += 1) {
                    const previous = oldest = await store.previous(oldest);
                    if (!previous) break;
                    items.append(h(
                        'li',
                        {},
                        h(
                            'button',
                            {
                                type: 'button',
                                onclick: () => show(previous, latest, form),
                            },
                            number(previous.revision),
                            timeOf(previous),
                            h('small', {}, preview(previous.value)),
                        ),
                    ));
                }
                if (!oldest) note.textContent = items.childElementCount ? '' : t('This is the first value.');
            } catch (failure) {
                const isCompacted = failure.message.includes('compacted');
                if (isCompacted) oldest = undefined;
                note.textContent = isCompacted ? t('Older values have been compacted.') : failure.message;
            }
            older.hidden = !oldest;
        }
        older.addEventListener('click', () => load(20));
        load(5);
        return h('section', { class: 'history' }, h('h3', {}, t('Older values')), items, note, older);
    }

    const preview = (value) => readable(value.slice(0, 200));

    // MARK: changes

    async function editLatest() {
        const record = await open();
        if (record && isEditable(record)) edit(store, record, prefix, saved);
    }

    function saved(target) {
        if (target === key && detail.isConnected) open();
        else location.hash = linkTo(target);
        list();
    }

    function remove(old) {
        dialog(t('Delete this key?'), t('Delete'), [h('p', { class: 'mono' }, readable(old.key))], async () => {
            if (!await store.remove(old) && await store.get(old.key)) {
                throw new Error(t('The key has changed in the meantime.'));
            }
            location.hash = link(prefix);
            list();
        });
    }

    function restore(older, latest) {
        dialog(t('Restore this value?'), t('Restore'), difference(latest.value, older.value), async () => {
            const isDone = await store.put(latest.key, older.value, latest) ||
                (await store.get(latest.key))?.value === older.value;
            if (!isDone) throw new Error(t('The key has changed in the meantime.'));
            open();
        });
    }

    // MARK: watch

    const changes = h('ol', {});
    const feed = h('section', { class: 'card feed', hidden: true, 'aria-label': t('Changes') });

    function toggleWatch() {
        const isOn = live.getAttribute('aria-pressed') !== 'true';
        live.setAttribute('aria-pressed', String(isOn));
        feed.hidden = !isOn;
        restartWatch();
    }

    /** After an interruption, `isResumed` keeps the changes so far, and marks the gap. */
    async function restartWatch(isResumed) {
        watch?.abort();
        if (feed.hidden) return;
        const own = watch = new AbortController();
        if (!isResumed) changes.replaceChildren();
        const state = h('p', { class: 'soft' }, t('Loading …'));
        feed.replaceChildren(h('h2', {}, t('Changes below {0}', readable(prefix) || t('All keys'))), state, changes);
        try {
            const queue = [];
            for await (const change of store.watch(prefix, own.signal)) {
                state.textContent = change ? '' : t('Waiting for changes …');
                if (!change && isResumed) markGap();
                if (!change) continue;
                if (queue.push({ ...change, time: Date.now() }) > changesMax) queue.shift();
                if (queue.length === 1) requestAnimationFrame(() => queue.splice(0).forEach(changed));
            }
            throw new Error(t('The connection was closed.'));
        } catch (failure) {
            if (own.signal.aborted) return;
            state.className = 'bad';
            state.textContent = t('The watch is interrupted: {0}', failure.message);
            own.abort();
        }
    }

    function markGap() {
        if (changes.firstChild?.className === 'gap') changes.firstChild.remove();
        changes.prepend(
            h(
                'li',
                { class: 'gap' },
                h('time', {}, clock(Date.now())),
                t('The watch has begun again. Earlier changes may be missing.'),
            ),
        );
        list();
    }

    function changed({ key: target, value, time }) {
        const isRemoved = value === undefined;
        changes.prepend(
            h(
                'li',
                { class: isRemoved ? 'removed' : '' },
                h('time', {}, clock(time)),
                h('a', { href: linkTo(target) }, readable(target)),
                h('small', {}, isRemoved ? t('deleted') : preview(value)),
            ),
        );
        if (changes.childElementCount > changesMax) changes.lastChild.remove();
        if (target === key) check();
        const name = entryOf(prefix, target);
        if (isRemoved && name === target) {
            shown.get(name)?.remove();
            shown.delete(name);
        } else if (!isRemoved) {
            const link = (shown.get(name) ?? insert(name, name !== target))?.firstChild;
            link?.classList.remove('changed');
            // The next frame starts the animation again.
            requestAnimationFrame(() => link?.classList.add('changed'));
        }
    }

    /** Adds a new entry in its place, unless that is on a page that has not been loaded. */
    function insert(name, isFolder) {
        const next = [...shown.keys()].filter((each) => each > name).sort()[0];
        if (!next && !more.hidden) return undefined;
        const item = entry(name, isFolder);
        if (next) shown.get(next).before(item);
        else entries.append(item);
        shown.set(name, item);
        message.textContent = '';
        return item;
    }

    resume(store, saved);
    return {
        element: h(
            'div',
            {
                class: 'browser',
                onkeydown: (event) => {
                    if (event.key === 'Escape' && key !== undefined && !event.target.closest('dialog')) {
                        location.hash = link(prefix);
                    }
                },
            },
            h(
                'section',
                { class: 'card list', onkeydown: move },
                h(
                    'form',
                    { role: 'search', onsubmit: visit },
                    address,
                    live,
                    isWritable()
                        ? h(
                            'button',
                            { type: 'button', onclick: () => edit(store, undefined, prefix, saved) },
                            t('New key'),
                        )
                        : '',
                ),
                crumbs,
                tools?.bar,
                entries,
                message,
                more,
                read.element,
            ),
            h(
                'div',
                { class: 'side' },
                detail,
                tools?.panel,
                feed,
                h(
                    'p',
                    { class: 'hint soft' },
                    t('Choose a key to see its value, or watch the changes of all keys here.'),
                ),
            ),
        ),
        search: () => address.select(),
        watch: () => live.click(),
        route(nextPrefix = '', rest) {
            nextPrefix = unescape(nextPrefix) || store.root;
            const isNew = nextPrefix !== prefix;
            const hadFocus = entries.contains(document.activeElement);
            prefix = nextPrefix;
            key = rest === undefined ? undefined : prefix + unescape(rest);
            detail.hidden = key === undefined;
            if (key !== undefined) {
                detail.replaceChildren(head(), h('p', { class: 'soft' }, t('Loading …')));
                open();
            }
            if (!isNew) return mark();
            tools?.route(prefix);
            showPath();
            restartWatch();
            list().then(() => {
                if (hadFocus) entries.querySelector('a')?.focus();
            });
        },
        update(hadGap) {
            check();
            // A connection can die without a sign while the member is away.
            if (hadGap || watch?.signal.aborted) restartWatch(true);
        },
        close() {
            watch?.abort();
            tools?.close();
        },
    };
}

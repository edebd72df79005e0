// The tools for a folder of v3 keys: their buttons, and the panel that shows one of them.

import { recentChanges } from './changes.js';
import { h, readable } from './dom.js';
import { showUnread } from './preview.js';
import { search } from './search.js';
import { t } from './texts.js';
import { exportFolder, importFile } from './transfer.js';

/**
 * Work that the user can stop and start again, and that ends with `signal`. `work(stop)` returns whether
 * there is more to do, which a button with this text then offers.
 */
function task(text, work, signal) {
    let running;
    const problem = h('p', { class: 'bad', role: 'alert' });
    const button = h('button', { type: 'button', hidden: true, onclick: () => running ? running.abort() : start() });
    async function start() {
        running?.abort();
        const own = running = new AbortController();
        problem.textContent = '';
        Object.assign(button, { textContent: t('Stop'), hidden: false });
        const hasMore = await work(AbortSignal.any([signal, own.signal])).catch((failure) => {
            if (!own.signal.aborted) problem.textContent = failure.message;
            return true;
        });
        if (running !== own) return;
        running = undefined;
        Object.assign(button, { textContent: text, hidden: !hasMore });
    }
    return { start, controls: h('footer', {}, problem, button) };
}

/** `link(prefix, rest)` is the address of a key, and `refresh` reads the list of the folder again. */
export function folderTools(link, isWritable, refresh) {
    let prefix, opened;
    const panel = h('section', { class: 'card tool', hidden: true });

    function close() {
        opened?.abort();
        panel.hidden = true;
        panel.replaceChildren();
    }

    function open(title, make, own = prefix) {
        close();
        const { signal } = opened = new AbortController();
        const heading = t('{0}: {1}', title, readable(own) || t('All keys'));
        panel.setAttribute('aria-label', heading);
        panel.append(
            h(
                'header',
                {},
                h('h2', {}, heading),
                h('button', { type: 'button', 'aria-label': t('Close'), onclick: close }, '×'),
            ),
            ...make({
                prefix: own,
                isWritable,
                refresh,
                signal,
                task: (text, work) => task(text, work, signal),
                linkTo: (key) => link(prefix, key.slice(prefix.length)),
            }),
        );
        panel.hidden = false;
        (panel.querySelector('input') ?? panel.querySelector('button')).focus();
    }

    const button = (title, make, own) => h('button', { type: 'button', onclick: () => open(title, make, own) }, title);
    const chooser = h('input', {
        type: 'file',
        accept: '.json,application/json',
        hidden: true,
        onchange() {
            if (chooser.files.length) importFile(chooser.files[0], prefix, refresh);
            chooser.value = '';
        },
    });

    showUnread();
    return {
        panel,
        close,
        bar: h(
            'div',
            { class: 'tools' },
            button(t('Recent changes'), recentChanges),
            button(t('Search names'), search),
            button(t('Export'), exportFolder),
            isWritable() && [chooser, h('button', { type: 'button', onclick: () => chooser.click() }, t('Import'))],
        ),
        /** A button for the changes of the keys that start with this one. */
        changesOf: (key) => button(t('Recent changes'), recentChanges, key),
        route(next) {
            close();
            prefix = next;
        },
    };
}

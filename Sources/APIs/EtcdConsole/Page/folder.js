// The tools for a folder of v3 keys: their buttons, and the panel that shows one of them.

import { RecentChanges } from './changes.js';
import { showCommand } from './command.js';
import { button, h, readable } from './dom.js';
import { exportFolder } from './export.js';
import { search } from './search.js';
import { t } from './texts.js';

/**
 * Runs work that the user can stop and resume, until `signal` aborts it. `work(stop)` returns whether there
 * is more to do. In that case, a button with the label `text` offers to continue.
 */
function task(text, work, signal) {
    let running;
    const loading = h('p', { class: 'soft', hidden: true }, t('Loading …'));
    const problem = h('p', { class: 'bad', role: 'alert' });
    const control = button('', () => running ? running.abort() : start(), { hidden: true });
    async function start() {
        running?.abort();
        const own = running = new AbortController();
        problem.textContent = '';
        loading.hidden = false;
        Object.assign(control, { textContent: t('Stop'), hidden: false });
        const hasMore = await work(AbortSignal.any([signal, own.signal])).catch((failure) => {
            if (!own.signal.aborted) problem.textContent = failure.message;
            return true;
        });
        if (running !== own) return;
        running = undefined;
        loading.hidden = true;
        Object.assign(control, { textContent: text, hidden: !hasMore });
    }
    return { start, controls: h('footer', {}, loading, problem, control) };
}

/** Returns the tools for the prefix of `place`. `refresh` reads the list of the folder again. */
export function folderTools(place, isWritable, refresh) {
    let opened;
    const panel = h('section', { class: 'card tool', hidden: true });

    function close() {
        opened?.abort();
        panel.hidden = true;
        panel.replaceChildren();
    }

    function open(title, make, prefix = place.prefix) {
        close();
        const { signal } = opened = new AbortController();
        const heading = t('{0}: {1}', title, readable(prefix) || t('All keys'));
        const linkTo = (key) => place.linkTo(key, place.prefix);
        panel.setAttribute('aria-label', heading);
        panel.append(
            h('header', {}, h('h2', {}, heading), button('×', close, { 'aria-label': t('Close') })),
            ...make({ prefix, isWritable, refresh, signal, linkTo, task: (text, work) => task(text, work, signal) }),
        );
        panel.hidden = false;
        (panel.querySelector('[type=search]') ?? panel.querySelector('button')).focus();
    }

    const opener = (title, make, prefix) => button(title, () => open(title, make, prefix));
    /** Returns a button for the changes of the keys that start with a prefix, by default the open one. */
    const changesOf = (prefix) => opener(t('Recent changes'), (tool) => new RecentChanges(tool).elements, prefix);
    const bar = h(
        'div',
        { class: 'tools' },
        changesOf(),
        opener(t('Search names'), search),
        opener(t('Export'), exportFolder),
        isWritable() && button(t('Import'), () => showCommand(t('Import'), 'import FILE.json')),
    );
    return { panel, bar, changesOf, close };
}

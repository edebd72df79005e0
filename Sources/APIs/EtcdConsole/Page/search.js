// The search for a text inside key names. The API has no such search, so the page reads all names below the
// folder.

import { toText } from './api.js';
import { h, nameField, number, readable } from './dom.js';
import { below, v3 } from './stores.js';
import { t } from './texts.js';

/** The number of names in one request, and the numbers of names and of matches after which the search pauses. */
const pageMax = 2000, stepMax = 100_000, matchesMax = 100;
/** The most matches that are shown at once. */
const shownMax = 2000;

export function search({ prefix, linkTo, task }) {
    const field = nameField(t('Part of a name'), { type: 'search', required: true });
    const list = h('ul', { class: 'rows found' });
    const bar = h('progress', { hidden: true });
    const state = h('p', { class: 'soft', role: 'status' });
    const { controls, start } = task(t('Continue'), proceed);
    let run;

    function begin(event) {
        event.preventDefault();
        run = { text: field.value.toLowerCase(), from: prefix || '\0', searched: 0, matches: 0 };
        list.replaceChildren();
        state.textContent = '';
        start();
    }

    /** Searches one page, but not beyond match number `last`. Returns whether names are left. */
    async function step(last, stop) {
        const { pages: [{ kvs = [], count = 0 }], revision } = await v3.ranges(
            [{ ...below(prefix), key: btoa(run.from), limit: pageMax, keys_only: true }],
        );
        stop.throwIfAborted();
        const total = run.searched + Number(count);
        for (const kv of kvs) {
            const key = atob(kv.key), name = key.slice(prefix.length);
            run.from = key + '\0';
            run.searched += 1;
            if (!(toText(name) ?? readable(name)).toLowerCase().includes(run.text)) continue;
            list.append(h('li', {}, h('a', { class: 'mono', href: linkTo(key) }, readable(key))));
            run.matches += 1;
            if (run.matches === last) break;
        }
        run.first ??= revision;
        const revisions = [...new Set([run.first, revision])].map(number).join(' – ');
        Object.assign(bar, { max: total || 1, value: run.searched, hidden: run.searched === total });
        state.textContent = t(
            'Matches: {0}. Names searched: {1} of {2}. Revision: {3}.',
            number(run.matches),
            number(run.searched),
            number(total),
            revisions,
        );
        return run.searched < total;
    }

    async function proceed(stop) {
        if (list.childElementCount >= shownMax) list.replaceChildren();
        const last = run.matches + matchesMax, end = run.searched + stepMax;
        while (await step(last, stop)) if (run.matches === last || run.searched >= end) return true;
        return false;
    }

    return [h('form', { onsubmit: begin }, field, h('button', {}, t('Search'))), bar, state, controls, list];
}

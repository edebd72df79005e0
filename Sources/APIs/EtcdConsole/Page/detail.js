// The panel of the open key: its metadata, its value, its older values, and the buttons that change it.

import { authorLabel } from './authors.js';
import { difference } from './difference.js';
import { button, h, leaseLink, moment, number, readable, size, timeLeft } from './dom.js';
import { dialog, edit, isEditable } from './editor.js';
import { kubernetesType } from './kubernetes.js';
import { t } from './texts.js';
import { excerpt, forms, rendered } from './value.js';

const fact = (term, value) => h('div', {}, h('dt', {}, term), h('dd', {}, value));

/** Returns the kind and the API version of a value of Kubernetes; undefined for other values. */
function typeFacts(value) {
    const type = kubernetesType(value);
    return type &&
        h(
            'dl',
            { class: 'facts type' },
            fact(t('Kubernetes kind'), type.kind),
            fact(t('API version'), type.apiVersion),
        );
}

/** Returns the elements that show when a record was written and by whom, as soon as the member has said so. */
function originOf(store, { revision }) {
    const when = h('time', {}, '–'), who = authorLabel();
    store.origins([revision]).then(([{ time, author }]) => {
        if (time) when.textContent = moment(time);
        who.textContent = author;
    }, () => {});
    return [when, who];
}

/** Returns the list of the values before a record. A click on one calls `choose` with its record. */
function olderValues(store, record, choose) {
    const items = h('ol'), note = h('p', { class: 'soft' }), more = button(t('Show more'), () => load(20));
    let oldest = record;
    async function load(most) {
        note.textContent = '';
        try {
            for (let count = 0; count < most && oldest; count += 1) {
                const previous = oldest = await store.previous(oldest);
                if (!previous) break;
                const label = [
                    number(previous.revision),
                    ...originOf(store, previous),
                    h('small', {}, excerpt(previous.value)),
                ];
                items.append(h('li', {}, button(label, () => choose(previous))));
            }
            if (!oldest) {
                note.textContent = t(
                    'The key was created in revision {0}. If it was deleted before that, {1} lists its values back to the last compaction.',
                    number(record.created),
                    'etcd-swift ctl history',
                );
            }
        } catch (failure) {
            const isCompacted = failure.message.includes('compacted');
            if (isCompacted) oldest = undefined;
            note.textContent = isCompacted ? t('Older values have been compacted.') : failure.message;
        }
        more.hidden = !oldest;
    }
    load(5);
    return h('section', { class: 'history' }, h('h3', {}, t('Older values')), items, note, more);
}

/** Returns the buttons that choose the format in which a value is shown. */
function formChooser(all, current, choose) {
    const names = { json: 'JSON', text: t('Text'), hex: t('Hex') };
    const buttons = all.map((form) =>
        button(names[form], () => choose(form), { 'aria-pressed': String(form === current) })
    );
    return h('div', { class: 'forms', role: 'group', 'aria-label': t('Format') }, buttons);
}

export class KeyDetail {
    element = h('article', { class: 'card detail', 'aria-label': t('Key'), hidden: true });

    /**
     * The notice that the key has changed. The new value is shown only on request, so that the text does not
     * move while the user reads it.
     */
    #news = h('span');
    #notice = h(
        'p',
        { class: 'note', role: 'status', hidden: true },
        this.#news,
        ' ',
        button(t('Show the latest'), () => this.open()),
    );
    #timeLeft = h('dd');

    #store;
    #place;
    #owner;
    /** The key as it was last opened, in the form `{key, record}`. */
    #opened;
    #isChecking = false;

    /**
     * `owner` has `isWritable()`, the `tools` of the folder if there are any, and `saved(key)` and `removed()`,
     * which are called after these changes by the user.
     */
    constructor(store, place, owner) {
        this.#store = store;
        this.#place = place;
        this.#owner = owner;
    }

    /** Shows the key of the place, or nothing. */
    route() {
        this.element.hidden = this.#place.key === undefined;
        if (this.element.hidden) return;
        this.#fill(this.#header(), h('p', { class: 'soft' }, t('Loading …')));
        this.open();
    }

    /** Shows the latest record of the key and returns it; undefined if there is none, or after a failure. */
    async open() {
        const { key } = this.#place;
        this.#opened = undefined;
        try {
            const record = await this.#store.get(key);
            if (key !== this.#place.key) return undefined;
            this.#opened = { key, record };
            this.#tell('');
            this.#timeLeft.textContent = '–';
            if (record) this.#show(record, record);
            else this.#showAbsence();
            this.#showTimeLeft(record);
            return record;
        } catch (failure) {
            if (key !== this.#place.key) return undefined;
            this.#tell(failure.message);
            this.#fill(this.#header(), this.#notice);
        }
    }

    /** Checks whether the open key has changed since it was shown, and tells the user. */
    async check() {
        const own = this.#opened;
        if (!own || own.key !== this.#place.key || this.#isChecking) return;
        this.#isChecking = true;
        try {
            const now = await this.#store.get(own.key, 0, true);
            if (own !== this.#opened) return;
            const isSame = now?.revision === own.record?.revision;
            this.#tell(isSame ? '' : now ? t('There is a newer value.') : t('The key has been deleted.'));
            await this.#showTimeLeft(isSame && now ? { ...now, lease: own.record.lease } : now);
        } catch (failure) {
            if (own !== this.#opened) return;
            this.#tell(t('This may be out of date: {0}', failure.message));
            this.#timeLeft.textContent = t('not known');
        } finally {
            this.#isChecking = false;
        }
    }

    #tell(text) {
        this.#notice.hidden = !text;
        if (this.#news.textContent !== text) this.#news.textContent = text;
    }

    /**
     * Shows the remaining TTL as the member reports it. The page does not count down, because it cannot see
     * keep-alives.
     */
    async #showTimeLeft(record) {
        const own = this.#opened;
        const left = Number(record?.lease)
            ? await this.#store.remaining(record.lease).catch(() => undefined)
            : record?.ttl;
        if (own === this.#opened) this.#timeLeft.textContent = record ? timeLeft(left) : '–';
    }

    #fill(...children) {
        this.element.replaceChildren(...children.filter(Boolean));
    }

    #header(buttons) {
        const place = this.#place;
        const close = h('a', { class: 'button close', href: place.link(place.prefix), 'aria-label': t('Close') }, '×');
        return h('header', {}, h('h2', {}, readable(place.key)), buttons, close);
    }

    #showAbsence() {
        const advice = t(
            'If it was deleted after the last compaction, {0} lists its values, and {1} can restore it.',
            'etcd-swift ctl history',
            'etcd-swift ctl undo',
        );
        const { tools } = this.#owner;
        this.#fill(
            this.#header(),
            this.#notice,
            h('p', { class: 'soft' }, t('This key does not exist.')),
            this.#store.previous && h('p', { class: 'soft' }, advice),
            tools && h('p', {}, tools.changesOf(this.#place.key)),
        );
    }

    /** Shows a record, which may be an older one than `latest`, in the `chosen` form if that fits its value. */
    #show(record, latest, chosen) {
        const isOlder = record !== latest;
        const all = forms(record.value), form = all.includes(chosen) ? chosen : all[0];
        const back = button(t('Show the latest'), () => this.#show(latest, latest, form));
        this.#fill(
            this.#header(this.#owner.isWritable() && this.#buttons(record, latest)),
            this.#facts(record, isOlder),
            this.#notice,
            isOlder && h('p', { class: 'note' }, t('This is an older value.'), ' ', back),
            typeFacts(record.value),
            formChooser(all, form, (next) => this.#show(record, latest, next)),
            ...rendered(record.value, form),
            isOlder &&
                h('section', {}, h('h3', {}, t('Changes since this value')), difference(record.value, latest.value)),
            this.#store.previous && olderValues(this.#store, record, (older) => this.#show(older, latest, form)),
        );
    }

    #facts(record, isOlder) {
        return h('dl', { class: 'facts' }, [
            fact(t('Revision'), number(record.revision)),
            fact(t('Creation revision'), number(record.created)),
            record.version && fact(t('Version'), number(record.version)),
            fact(t('Size'), size(record.value.length)),
            this.#store.origins && fact(t('Changed'), originOf(this.#store, record)),
            !isOlder && Boolean(record.ttl || Number(record.lease)) &&
            h('div', {}, h('dt', {}, t('Expires in')), this.#timeLeft),
            !isOlder && Boolean(Number(record.lease)) && fact(t('Lease'), leaseLink(record.lease)),
        ]);
    }

    #buttons(record, latest) {
        if (record === latest) {
            return [
                isEditable(record) && button(t('Edit'), () => this.#edit()),
                button(t('Delete'), () => this.#remove(record), { class: 'danger' }),
            ];
        }
        // A value with a lease belongs to the holder of that lease.
        return record.lease === '0' && latest.lease === '0' &&
            button(t('Restore'), () => this.#restore(record, latest));
    }

    async #edit() {
        const record = await this.open();
        if (record && isEditable(record)) edit(this.#store, record, this.#place.prefix, this.#owner.saved);
    }

    #remove(old) {
        dialog(t('Delete this key?'), t('Delete'), [h('p', { class: 'mono' }, readable(old.key))], async () => {
            const isDone = await this.#store.remove(old) || !await this.#store.get(old.key);
            if (!isDone) throw new Error(t('The key has changed in the meantime.'));
            this.#owner.removed();
        });
    }

    #restore({ key, value }, latest) {
        dialog(t('Restore this value?'), t('Restore'), difference(latest.value, value), async () => {
            const isDone = await this.#store.put(key, value, latest) || (await this.#store.get(key))?.value === value;
            if (!isDone) throw new Error(t('The key has changed in the meantime.'));
            this.open();
        });
    }
}

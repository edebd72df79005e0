// The dialogs that change keys. The editor keeps what the user did not touch, and loses no text.

import { toBytes, toText, user } from './api.js';
import { compared, difference } from './difference.js';
import { button, h, readable } from './dom.js';
import { keyOf } from './stores.js';
import { t } from './texts.js';
import { isJSON } from './value.js';

/** Returns the message for a failed write. Unless the member has rejected it, the write may have been applied. */
const outcome = (failure) =>
    !failure.isUncertain
        ? failure.message
        : `${t('It is not known whether the change was made. It is safe to retry.')} (${failure.message})`;

/** Asks for input and repeats that until the user cancels, or `action` succeeds and does not return false. */
export function dialog(title, verb, fields, action) {
    const problem = h('p', { class: 'bad', role: 'alert' });
    const submit = h('button', { class: 'primary' }, verb);
    async function onsubmit(event) {
        event.preventDefault();
        problem.textContent = '';
        submit.disabled = true;
        try {
            if (await action() !== false) box.close();
        } catch (failure) {
            problem.textContent = outcome(failure);
        }
        submit.disabled = false;
    }
    const footer = h('footer', {}, button(t('Cancel'), () => box.close()), submit);
    const form = h('form', { onsubmit }, h('h2', {}, title), fields, problem, footer);
    const box = h('dialog', { 'aria-label': title, onclose: () => box.remove() }, form);
    document.body.append(box);
    box.showModal();
    const input = box.querySelector('input');
    input?.setSelectionRange(input.value.length, input.value.length);
    return box;
}

/** Shows a dialog that can only be closed. */
export function notice(title, ...content) {
    dialog(title, t('Close'), content, () => {}).querySelector('footer button').remove();
}

export const isEditable = (record) => !record.isLossy && toText(record.value) !== undefined;

/**
 * A text field turns all line ends into LF. This gives each line of `edited` the end that it had in
 * `original`, and a new line that of the line before it.
 */
function withLineEnds(edited, original) {
    const ends = original.match(/\r\n?|\n/g) ?? [];
    const lines = [], replaced = [];
    let index = 0, end = ends[0] ?? '\n';
    for (const [sign, line] of compared(original.split(/\r\n?|\n/), edited.split('\n'))) {
        if (sign === '-') {
            replaced.push(ends[index++]);
            continue;
        }
        if (sign === ' ') replaced.length = 0;
        const own = sign === ' ' ? ends[index++] : replaced.shift();
        // CR and the LF of an empty line would be one line end.
        if (own && (line || end + own !== '\r\n')) end = own;
        lines.push(line, end);
    }
    return lines.slice(0, -1).join('');
}

/** The edit in progress. It outlives its dialog if the session expires. `old` is the record that it would replace. */
let draft;

export const hasDraft = () => Boolean(draft?.isChanged);

const askBeforeLeaving = (event) => {
    if (hasDraft()) event.preventDefault();
};

/** Edits the record `old`, or without one a new key below `prefix`. `done` gets the key afterwards. */
export function edit(store, old, prefix, done) {
    const original = old ? toText(old.value) : '';
    draft = {
        store,
        old,
        original,
        text: original,
        isNew: !old,
        user: user(),
        key: old?.key,
        name: old ? readable(old.key) : toText(prefix) ?? '',
        ttl: '',
    };
    resume(store, done);
}

/** Opens the editor for the draft of this key space and user, if there is one. */
export function resume(store, done) {
    if (draft?.store !== store || draft.box?.isConnected || (draft.user && draft.user !== user())) return;
    new Editor(draft, done).open();
}

/** The dialog for a draft. It shows the fields, and before it replaces a value the difference. */
class Editor {
    #draft;
    #done;
    #text;
    #inputs;
    #submit;
    #review = h('div', { class: 'fields', hidden: true });
    #back = button(t('Back'), () => this.#turn(false), { hidden: true });

    constructor(own, done) {
        this.#draft = own;
        this.#done = done;
        this.#text = this.#field('textarea', 'text', { rows: '12', spellcheck: 'false', autofocus: !own.isNew });
        const name = this.#field('input', 'name', { required: true, readonly: !own.isNew });
        const ttl = this.#field('input', 'ttl', { type: 'number', min: '1', inputmode: 'numeric' });
        this.#inputs = h(
            'div',
            { class: 'fields' },
            h('label', {}, t('Key'), name),
            h('label', {}, t('Value'), this.#text),
            own.isNew && h('label', {}, t('Expires after seconds (optional)'), ttl),
        );
    }

    open() {
        const own = this.#draft, title = own.isNew ? t('New key') : t('Edit');
        const box = own.box = dialog(title, '', [this.#inputs, this.#review], () => this.#save());
        const [cancel, submit] = box.querySelectorAll('footer button');
        box.className = 'editor';
        this.#submit = submit;
        submit.before(this.#back);
        this.#turn(false);
        if (own.isNew) box.querySelector('input').focus();
        else this.#text.setSelectionRange(0, 0);
        this.#text.scrollTop = 0;
        // Only the button discards changes. A browser does not let a page refuse Escape twice.
        cancel.addEventListener('click', () => {
            draft = undefined;
        });
        box.addEventListener('cancel', (event) => {
            if (own.isChanged) event.preventDefault();
            else draft = undefined;
        });
        box.addEventListener('close', () => {
            if (draft === own) resume(own.store, this.#done);
        });
    }

    /** Returns a field that keeps the property `name` of the draft up to date. */
    #field(tag, name, properties) {
        const oninput = ({ target }) => {
            Object.assign(this.#draft, { [name]: target.value, isChanged: true });
            addEventListener('beforeunload', askBeforeLeaving);
        };
        return Object.assign(h(tag, { ...properties, oninput }), { value: this.#draft[name] });
    }

    get #value() {
        return toBytes(withLineEnds(this.#text.value, this.#draft.original));
    }

    /** Shows the fields, or what saving would change. A new key has nothing to compare with. */
    #turn(isReview) {
        const { isNew, old, name } = this.#draft;
        this.#inputs.hidden = isReview;
        this.#review.hidden = this.#back.hidden = !isReview;
        this.#submit.textContent = isReview || isNew ? t('Save') : t('Review');
        if (!isReview) return this.#text.focus();
        const before = old?.value ?? '', now = this.#value;
        this.#review.replaceChildren(h('p', { class: 'mono' }, name), ...difference(before, now));
        if (isJSON(before) && !isJSON(now)) {
            this.#review.append(
                h('p', { class: 'note warn', role: 'alert' }, t('The value was JSON, and no longer is.')),
            );
        }
    }

    async #save() {
        const own = this.#draft;
        if (this.#review.hidden && !own.isNew) {
            this.#turn(true);
            return false;
        }
        const key = own.key ?? keyOf(own.store, own.name), value = this.#value;
        const isSaved = await own.store.put(key, value, own.old, Number(own.ttl)).catch((failure) => {
            own.isUncertain ||= failure.isUncertain;
            throw failure;
        });
        if (!isSaved) {
            const latest = await own.store.get(key);
            if (!own.isUncertain || latest?.value !== value) this.#refuse(latest);
        }
        if (draft === own) draft = undefined;
        this.#done(key);
    }

    /**
     * Reports that another client has changed the key first. The user may overwrite that value after seeing
     * the difference.
     */
    #refuse(latest) {
        if (this.#draft.isNew) throw new Error(t('The key already exists.'));
        this.#draft.old = latest;
        this.#turn(true);
        throw new Error(
            latest
                ? t('The key has changed in the meantime. Saving now replaces its new value as shown.')
                : t('The key has been deleted in the meantime. Saving now creates it again, and it does not expire.'),
        );
    }
}

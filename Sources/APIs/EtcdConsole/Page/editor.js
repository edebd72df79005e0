// The dialogs that change keys. The editor keeps what the user did not touch, and loses no text.

import { toBytes, toText, user } from './api.js';
import { compared, difference } from './difference.js';
import { h, readable } from './dom.js';
import { t } from './texts.js';
import { isJSON } from './value.js';

/** What a failed change means. Without a refusal by the member, it may have been made. */
const outcome = (failure) =>
    !failure.isUncertain
        ? failure.message
        : `${t('It is not known whether the change was made. Trying again is safe.')} (${failure.message})`;

/** Asks for input and repeats that until the user cancels, or `action` succeeds and does not return false. */
export function dialog(title, verb, fields, action) {
    const problem = h('p', { class: 'bad', role: 'alert' });
    const submit = h('button', { class: 'primary' }, verb);
    const box = h(
        'dialog',
        { 'aria-label': title, onclose: () => box.remove() },
        h(
            'form',
            {
                async onsubmit(event) {
                    event.preventDefault();
                    problem.textContent = '';
                    submit.disabled = true;
                    try {
                        if (await action() !== false) box.close();
                    } catch (failure) {
                        problem.textContent = outcome(failure);
                    }
                    submit.disabled = false;
                },
            },
            h('h2', {}, title),
            ...fields,
            problem,
            h('footer', {}, h('button', { type: 'button', onclick: () => box.close() }, t('Cancel')), submit),
        ),
    );
    document.body.append(box);
    box.showModal();
    const input = box.querySelector('input');
    input?.setSelectionRange(input.value.length, input.value.length);
    return box;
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

/** The open edit, which outlasts its dialog if the login expires. `old` is the record that it would replace. */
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
    const own = draft;
    if (own?.store !== store || own.box?.isConnected || (own.user && own.user !== user())) return;
    const field = (tag, name, properties) =>
        Object.assign(
            h(tag, {
                ...properties,
                oninput(event) {
                    Object.assign(own, { [name]: event.target.value, isChanged: true });
                    addEventListener('beforeunload', askBeforeLeaving);
                },
            }),
            { value: own[name] },
        );
    const text = field('textarea', 'text', { rows: '12', spellcheck: 'false', autofocus: !own.isNew });
    const inputs = h(
        'div',
        { class: 'fields' },
        h('label', {}, t('Key'), field('input', 'name', { required: true, readonly: !own.isNew })),
        h('label', {}, t('Value'), text),
        own.isNew &&
            h(
                'label',
                {},
                t('Expires after seconds (optional)'),
                field('input', 'ttl', { type: 'number', min: '1', inputmode: 'numeric' }),
            ),
    );
    const changes = h('div', { class: 'fields', hidden: true });
    const back = h('button', { type: 'button', hidden: true, onclick: () => turn(false) }, t('Back'));
    const key = () => own.key ?? toBytes(own.name);
    const value = () => toBytes(withLineEnds(text.value, own.original));

    /** Shows the fields, or what saving would change. A new key has nothing to compare with. */
    function turn(isReview) {
        inputs.hidden = isReview;
        changes.hidden = back.hidden = !isReview;
        submit.textContent = isReview || own.isNew ? t('Save') : t('Review');
        if (!isReview) return text.focus();
        const before = own.old?.value ?? '', now = value();
        changes.replaceChildren(
            h('p', { class: 'mono' }, own.name),
            ...difference(before, now),
            isJSON(before) && !isJSON(now)
                ? h('p', { class: 'note warn', role: 'alert' }, t('The value was JSON, and no longer is.'))
                : '',
        );
    }

    async function save() {
        if (changes.hidden && !own.isNew) {
            turn(true);
            return false;
        }
        const target = key(), bytes = value();
        const isSaved = await store.put(target, bytes, own.old, Number(own.ttl)).catch((failure) => {
            own.isUncertain ||= failure.isUncertain;
            throw failure;
        });
        if (!isSaved) {
            const latest = await store.get(target);
            if (!own.isUncertain || latest?.value !== bytes) refuse(latest);
        }
        if (draft === own) draft = undefined;
        done(target);
    }

    /** Another client was faster. The user may replace its value after seeing the difference. */
    function refuse(latest) {
        if (own.isNew) throw new Error(t('The key exists already.'));
        own.old = latest;
        turn(true);
        throw new Error(
            latest
                ? t('The key has changed in the meantime. Saving now replaces its new value as shown.')
                : t('The key has been deleted in the meantime. Saving now creates it again, and it does not expire.'),
        );
    }

    const box = own.box = dialog(own.isNew ? t('New key') : t('Edit'), '', [inputs, changes], save);
    const [cancel, submit] = box.querySelectorAll('footer button');
    box.className = 'editor';
    submit.before(back);
    turn(false);
    if (own.isNew) box.querySelector('input').focus();
    else text.setSelectionRange(0, 0);
    text.scrollTop = 0;
    // Only the button discards changes. A browser does not let a page refuse Escape twice.
    cancel.addEventListener('click', () => {
        draft = undefined;
    });
    box.addEventListener('cancel', (event) => {
        if (own.isChanged) event.preventDefault();
        else draft = undefined;
    });
    box.addEventListener('close', () => {
        if (draft === own) resume(store, done);
    });
}

// The export of a folder to a file, and the import of one. `ctl export` and `ctl import` have the same
// format, which the manual describes.

import { toBytes } from './api.js';
import { h, number, readable, size } from './dom.js';
import { newestRevision } from './history.js';
import { preview } from './preview.js';
import { below, record, v3 } from './stores.js';
import { t } from './texts.js';
import { bytesOf, heldBytesMax, line, nextCount, records, tooLarge } from './writer.js';

// MARK: export

/** The file of all keys below a prefix at one revision, and their number. */
async function exported(prefix, revision, signal, progress) {
    const parts = [`{"revision":${revision},"keys":[`];
    for (let from = prefix || '\0', limit = 16, count = 0, bytes = 0;;) {
        const { pages: [page] } = await v3.ranges(
            [{ ...below(prefix), key: btoa(from), limit, revision: String(revision) }],
        );
        signal.throwIfAborted();
        const found = (page.kvs ?? []).map(record);
        bytes += found.reduce((total, each) => total + bytesOf(each), 0);
        if (bytes > heldBytesMax) throw tooLarge('export');
        parts.push(found.map((each, index) => (count + index ? ',\n' : '\n') + line(each)).join(''));
        progress(count + found.length, count + Number(page.count ?? 0));
        count += found.length;
        if (!page.more) return { count, file: new Blob([...parts, '\n]}\n'], { type: 'application/json' }) };
        from = found.at(-1).key + '\0';
        limit = nextCount(found);
    }
}

export function exportFolder({ prefix, task, signal }) {
    const state = h('p', { role: 'status' });
    const save = h('a', { class: 'button', hidden: true }, t('Save the file'));
    const { controls, start } = task(t('Start again'), async (stop) => {
        const revision = await newestRevision(prefix);
        const { count, file } = await exported(prefix, revision, stop, (done, total) => {
            state.textContent = t('Keys read: {0} of {1}.', number(done), number(total));
        });
        state.textContent = t('Keys: {0}. Revision: {1}. Size: {2}.', number(count), number(revision), size(file.size));
        const name = ['etcd', ...readable(prefix).match(/[\p{L}\p{N}]+/gu) ?? [], revision].join('-');
        Object.assign(save, { href: URL.createObjectURL(file), download: `${name}.json`, hidden: false });
        signal.addEventListener('abort', () => URL.revokeObjectURL(save.href));
        return false;
    });
    start();
    return [state, save, controls];
}

// MARK: import

/** The bytes of the key or the value of an entry. */
function bytesIn(entry, name) {
    const names = [name, `${name}_base64`], [text, encoded] = names.map((each) => entry?.[each]);
    if ((text === undefined) === (encoded === undefined)) {
        throw new Error(t('The entry needs either {0} or {1}.', ...names));
    }
    // Half of a surrogate pair has no bytes.
    if (typeof text === 'string' && !/\p{Surrogate}/u.test(text)) return toBytes(text);
    if (text !== undefined) throw new Error(t('{0} is not a valid string.', name));
    if (typeof encoded === 'string' && encoded.length % 4 === 0 && /^[A-Za-z\d+/]*={0,2}$/.test(encoded)) {
        return atob(encoded);
    }
    throw new Error(t('{0} is not valid Base64.', names[1]));
}

/** Whether this is a response of the v3 or the v2 API. One of v3 has Base64 as names, even with a list `keys`. */
function isDump(content) {
    const has = (object, ...names) => names.some((name) => object?.[name] !== undefined);
    const isRecord = (entry) => has(entry, 'create_revision', 'mod_revision', 'createRevision', 'modRevision');
    if (has(content, 'header')) return true;
    return Array.isArray(content?.keys) ? content.keys.some(isRecord) : has(content, 'kvs', 'action', 'node');
}

async function parsed(file) {
    // Base64 and escapes make a file larger than its keys.
    if (file.size > 2 * heldBytesMax) throw tooLarge('import');
    let content;
    try {
        content = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(await file.arrayBuffer()));
    } catch (failure) {
        throw new Error(t('The file is not JSON in UTF-8: {0}', failure.message));
    }
    if (isDump(content)) {
        throw new Error(
            t('The file is a dump of etcd, not an export. {0} reads such dumps unchanged.', 'etcd-swift ctl import'),
        );
    }
    const entries = content?.keys;
    if (!Array.isArray(entries)) throw new Error(t('The file has no list named {0}.', 'keys'));
    const seen = new Set();
    return entries.map((entry, index) => {
        let key;
        try {
            key = bytesIn(entry, 'key');
            if (!key) throw new Error(t('The key is empty.'));
            if (seen.has(key)) throw new Error(t('The key occurs twice.'));
            seen.add(key);
            return { key, value: bytesIn(entry, 'value'), skip: entry.leased === true && t('The key had a lease.') };
        } catch (failure) {
            const name = key ? `${index + 1} (${readable(key)})` : index + 1;
            throw new Error(t('Entry {0}: {1} Nothing was written.', name, failure.message));
        }
    });
}

export function importFile(file, prefix, refresh) {
    preview(t('Import {0}', file.name), t('Import'), async (signal) => {
        const entries = await parsed(file);
        const revision = await newestRevision(prefix);
        const present = await records(entries.map((each) => each.key), revision, 'import', signal);
        const outside = entries.filter((each) => !each.key.startsWith(prefix)).length;
        return {
            items: entries.map((each, index) => ({ ...each, now: present[index] })),
            revision,
            warning: outside > 0 &&
                t(
                    'Keys of the file that are not below {0}: {1}. They keep their names.',
                    readable(prefix),
                    number(outside),
                ),
        };
    }, refresh);
}

// The export of a folder to a file, in the format of `ctl export`, which the manual describes.

import { toText } from './api.js';
import { h, number, readable, size } from './dom.js';
import { bytesOf, heldBytesMax, newestRevision, tooLarge } from './history.js';
import { below, record, v3 } from './stores.js';
import { t } from './texts.js';

/** How many records to read next, so that a response has a few megabytes if they resemble the last ones. */
const nextCount = (records) => Math.min(128, Math.ceil((4 << 20) / Math.max(...records.map(bytesOf))));

function field(name, bytes) {
    const text = toText(bytes);
    return text === undefined ? { [`${name}_base64`]: btoa(bytes) } : { [name]: text };
}

const line = ({ key, value, lease }) =>
    JSON.stringify({ ...field('key', key), ...field('value', value), ...(lease !== '0' && { leased: true }) });

/** The file of all keys below a prefix at one revision, and their number. */
async function exported(prefix, revision, signal, progress) {
    const { key, range_end: end } = below(prefix);
    const selected = JSON.stringify({ ...field('key', atob(key)), ...field('range_end', atob(end)) });
    const parts = [`{"revision":${revision},"selected":${selected},"keys":[`];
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

// Writes many v3 keys for an undo or an import, and replaces only what the preview has shown. An item is
// `{key, value, now}`, where `now` is the record that it replaces. An item without a value deletes its key.

import { call, metrics, status, toText } from './api.js';
import { size } from './dom.js';
import { record, v3 } from './stores.js';
import { t } from './texts.js';

/** The limits of one transaction, which are below the defaults of a member. */
const operationsMax = 128, requestBytesMax = 512 << 10;

/** The most bytes of keys and values that the page keeps in memory for one undo, import or export. */
export const heldBytesMax = 64 << 20;
export const bytesOf = ({ key, value = '' }) => key.length + value.length + 64;
const sum = (items, amount) => items.reduce((total, each) => total + amount(each), 0);

export const tooLarge = (command) =>
    new Error(
        t('This is more than the page can hold ({0}). Use {1}.', size(heldBytesMax), `etcd-swift ctl ${command}`),
    );

/** How many records to read next, so that a response has a few megabytes if they resemble the last ones. */
export const nextCount = (records) =>
    Math.min(operationsMax, Math.ceil((4 << 20) / Math.max(1, ...records.filter(Boolean).map(bytesOf))));

/** The records of keys at a revision, with undefined for keys that did not exist. */
export async function records(keys, revision, command, signal) {
    const all = [];
    for (let count = 16, bytes = 0; all.length < keys.length;) {
        signal.throwIfAborted();
        const { pages } = await v3.ranges(
            keys.slice(all.length, all.length + count)
                .map((key) => ({ key: btoa(key), revision: String(revision) })),
        );
        const part = pages.map((page) => record(page.kvs?.[0]));
        bytes += sum(part.filter(Boolean), bytesOf);
        if (bytes > heldBytesMax) throw tooLarge(command);
        all.push(...part);
        count = nextCount(part);
    }
    return all;
}

function field(name, bytes) {
    const text = toText(bytes);
    return text === undefined ? { [`${name}_base64`]: btoa(bytes) } : { [name]: text };
}

/** The entry of a record in a file of the export. */
export const line = ({ key, value, lease = '0' }) =>
    JSON.stringify({ ...field('key', key), ...field('value', value), ...(lease !== '0' && { leased: true }) });

export const isDeletion = (item) => item.value === undefined;
export const isUnchanged = (item) =>
    item.now ? item.now.value === item.value && item.now.lease === '0' : isDeletion(item);

/** Estimates the bytes that a record occupies in the database, where each page holds at least two records. */
function need(item) {
    const bytes = bytesOf(item), count = Math.max(2, Math.floor(3686 / bytes));
    return Math.ceil(count * bytes / 4096) * 4096 / count;
}

/**
 * Throws unless the items fit into the quota of every member that reports its size. A full database stops all
 * writes of the cluster.
 */
export async function checkRoom(items) {
    const { login, members, alarms } = await status();
    if (login) throw new Error(t('The session has expired.'));
    // A member that acts as etcd 3.5 has its quota only in the metrics.
    const usual = Number((await metrics()).match(/^etcd_server_quota_backend_bytes (.+)$/m)?.[1]);
    const rooms = members.filter((each) => each.status?.dbSizeInUse).map(({ status: own }) => {
        const quota = Number(own.dbSizeQuota ?? 0) || usual;
        return quota > 0 ? quota - Number(own.dbSizeInUse) : Infinity;
    });
    const room = alarms.some((each) => each.alarm === 'NOSPACE') ? 0 : Math.max(0, Math.min(...rooms));
    const needed = 1.1 * sum(items.filter((each) => !isDeletion(each)), need);
    if (needed <= room) return;
    throw new Error(
        t(
            'Nothing was written: the keys need {0}, but the database has room for only {1}. Do not compact yet, because a compaction deletes the older values. See {2} and the page {3} of the manual.',
            size(needed),
            size(room),
            'etcd-swift ctl undo',
            'undo.md',
        ),
    );
}

function* batches(items) {
    let batch = [], bytes = 0;
    for (const item of items) {
        // The comparison has the key, too.
        const own = bytesOf(item) + item.key.length;
        if (batch.length === operationsMax || (batch.length && bytes + own > requestBytesMax)) {
            yield batch;
            [batch, bytes] = [[], 0];
        }
        batch.push(item);
        bytes += own;
    }
    if (batch.length) yield batch;
}

/** Whether the member has rejected a transaction for what it contains, so that a part of it may pass. */
const isRefusal = ({ status: code, message }) =>
    [403, 413].includes(code) || /too many operations|request is too large|larger than max/.test(message);

function operationOf(item) {
    const key = btoa(item.key);
    return isDeletion(item) ? { request_delete_range: { key } } : { request_put: { key, value: btoa(item.value) } };
}

async function commit(batch) {
    const { succeeded } = await call('kv/txn', {
        compare: batch.map(({ key, now }) => ({
            key: btoa(key),
            target: 'MOD',
            mod_revision: String(now?.revision ?? 0),
        })),
        success: batch.map(operationOf),
    });
    return succeeded ?? false;
}

/**
 * Writes items until `signal` or a failure stops it. Returns each of them in one of the lists `written`,
 * `overtaken` (by another client), `refused`, `unknown` and `left`, and the `failure`.
 */
export async function write(items, signal, progress) {
    await checkRoom(items);
    const result = { written: [], overtaken: [], refused: [], unknown: [], failure: undefined };
    const queue = [...batches(items)];
    while (queue.length && !signal.aborted && !result.failure) {
        const batch = queue.shift();
        let refusal;
        try {
            if (await commit(batch)) {
                progress(result.written.push(...batch));
                continue;
            }
        } catch (failure) {
            if (!isRefusal(failure)) {
                // Only an authentication error proves that nothing was written.
                if (failure.status === 401) queue.unshift(batch);
                else result.unknown = batch;
                result.failure = failure;
                break;
            }
            refusal = failure.message;
        }
        const half = batch.length >> 1;
        if (half) queue.unshift(batch.slice(0, half), batch.slice(half));
        else if (refusal) result.refused.push({ ...batch[0], note: refusal });
        else result.overtaken.push(batch[0]);
    }
    return { ...result, left: queue.flat() };
}

// One interface for the v3 keys and the v2 keys. `prefix` and `key` are strings of bytes (api.js).
//
// A list consists of keys, and of folders that end with a slash, in pairs of name and whether it is a
// folder. A record is `{key, value, revision, created, version, lease, ttl}`, of which v2 keys lack some.
// With `isLossy`, the API may have replaced bytes of its value.

import { call, closed, hasV2User, keys, lines, stream, toBytes, toText } from './api.js';
import { origins } from './authors.js';
import { t } from './texts.js';

/** The first key after all that start with `prefix`. */
export function after(prefix) {
    const start = prefix.replace(/\xff+$/, '');
    return start && start.slice(0, -1) + String.fromCharCode(start.charCodeAt(start.length - 1) + 1);
}

export const below = (prefix) => ({ key: btoa(prefix || '\0'), range_end: btoa(after(prefix) || '\0') });

/** The entry of the list of `prefix` that stands for `key`: a folder below it, or the key itself. */
export function entryOf(prefix, key) {
    // A folder has a name, even if its keys contain two slashes in a row.
    const slash = key.indexOf('/', prefix.length + (/(^|\/)$/.test(prefix) ? 1 : 0));
    return slash < 0 ? key : key.slice(0, slash + 1);
}

/** Whether the entry for `key` is a folder. A key that ends with a slash belongs to the folder of that name. */
export const isInFolder = (prefix, key) => entryOf(prefix, key + '\0') !== key + '\0';

/**
 * Limits of a listing: the gaps that one request explores, the names that it reads, and the parts into which
 * a gap is split.
 */
const gapsMax = 64, namesMax = 1000, partsMax = 16;

function itemOf(prefix, kv) {
    const key = atob(kv.key), isFolder = isInFolder(prefix, key);
    const entry = entryOf(prefix, key);
    return { entry, isFolder, next: isFolder ? after(entry) : key + '\0' };
}

/** The gaps between two items of a list, divided at the first byte in which their names differ. */
function gapsBetween(low, high, parts) {
    let place = 0;
    while (low.entry[place] === high.entry[place]) place += 1;
    const first = low.entry.charCodeAt(place) || 0, last = high.entry.charCodeAt(place);
    const step = Math.max(1, Math.ceil((last - first) / parts)), bounds = [low.next];
    for (let byte = first + step; byte <= last && parts > 1; byte += step) {
        const bound = high.entry.slice(0, place) + String.fromCharCode(byte);
        if (bound > low.next) bounds.push(bound);
    }
    return bounds.map((from, index) => ({ from, end: bounds[index + 1] ?? high.entry })).filter(({ from, end }) =>
        from < end
    );
}

/**
 * Returns the keys and smaller gaps that replace a gap, given the first keys and the last key that were found
 * in it.
 */
function explored(prefix, { kvs = [], more }, last) {
    const items = kvs.map((kv) => itemOf(prefix, kv)).filter((each, index, all) =>
        each.entry !== all[index - 1]?.entry
    );
    const high = more && last.kvs && itemOf(prefix, last.kvs[0]);
    if (!high || high.entry <= items.at(-1).entry) return items;
    // If most keys are direct entries of the list, reading on is as fast as splitting the gap.
    return [...items, ...gapsBetween(items.at(-1), high, items.length < 50 ? partsMax : 1), high];
}

export const record = (kv) =>
    kv && {
        key: atob(kv.key),
        value: atob(kv.value ?? ''),
        revision: Number(kv.mod_revision),
        created: Number(kv.create_revision),
        version: Number(kv.version),
        lease: kv.lease ?? '0',
    };

/** Returns the result of a write. A failure gets `isUncertain`, unless the member has rejected the write. */
const written = (request) =>
    request.catch((failure) => {
        throw Object.assign(failure, { isUncertain: [0, 408].includes(failure.status) || failure.status >= 500 });
    });

/** Returns the key for a name that the user has typed, which may lack the root of the store. */
export const keyOf = ({ root }, name) => toBytes(name.startsWith(root) ? name : root + name);

export const v3 = {
    /** The prefix of all keys. */
    root: '',

    /** Returns what a list without entries means. */
    emptyText: () => t('There are no keys here.'),

    /**
     * The folders and keys below a prefix, in order. What is not known yet is a gap, and each request
     * looks into many gaps at once, so that neither the size nor the number of folders matters much.
     */
    async *list(prefix) {
        /** @type {any[]} Gaps and items. */
        let queue = [{ from: prefix || '\0', end: after(prefix) || '\0' }];
        while (queue.length) {
            if (queue[0].entry) {
                const { entry, isFolder } = queue.shift();
                yield [entry, isFolder];
                continue;
            }
            const gaps = queue.slice(0, 2 * gapsMax).filter((each) => each.from).slice(0, gapsMax);
            const limit = Math.min(200, Math.floor(namesMax / gaps.length));
            const { pages } = await this.ranges(gaps.flatMap(({ from, end }) => {
                const range = { key: btoa(from), range_end: btoa(end), keys_only: true };
                return [{ ...range, limit }, { ...range, limit: 1, sort_order: 'DESCEND' }];
            }));
            queue = queue.flatMap((each) => {
                const index = gaps.indexOf(each);
                return index < 0 ? each : explored(prefix, pages[2 * index], pages[2 * index + 1]);
            });
        }
    },

    /** The number of keys below each prefix. */
    async counts(prefixes) {
        const { pages } = await this.ranges(prefixes.map((prefix) => ({ ...below(prefix), count_only: true })));
        return pages.map((each) => Number(each.count ?? 0));
    },

    /** The `pages` of range requests and the newest `revision`, in one transaction if the member permits so many. */
    async ranges(requests, options = {}) {
        try {
            const { header, responses = [] } = await call('kv/txn', {
                success: requests.map((each) => ({ request_range: each })),
            }, options);
            return { pages: responses.map((each) => each.response_range), revision: Number(header.revision) };
        } catch (failure) {
            if (requests.length < 2 || !failure.message.includes('too many operations')) throw failure;
            const half = requests.length >> 1, first = await this.ranges(requests.slice(0, half), options);
            return { ...first, pages: [...first.pages, ...(await this.ranges(requests.slice(half), options)).pages] };
        }
    },

    /**
     * Undefined if the key does not exist, or did not at that revision. With `omitsValue`, a member of
     * version 3.7 also omits the lease.
     */
    async get(key, revision = 0, omitsValue = false) {
        const { kvs = [] } = await call('kv/range', {
            key: btoa(key),
            revision: String(revision),
            keys_only: omitsValue,
        });
        return record(kvs[0]);
    },

    /**
     * Returns a record for each key, with the first `excerpt` bytes of its value, and with its `ttl` if it
     * expires. The record is undefined if the key does not exist.
     */
    async summaries(names, excerpt) {
        const { pages } = await this.ranges(names.map((key) => ({ key: btoa(key) })), { excerpt });
        const records = pages.map(({ kvs = [] }) => record(kvs[0]));
        const leases = [...new Set(records.map((each) => each?.lease))].filter((lease) => Number(lease));
        const times = await Promise.all(leases.map(this.remaining));
        return records.map((each) => each && { ...each, ttl: times[leases.indexOf(each.lease)] });
    },

    /** The record before this one; undefined for the first one since the key was created. */
    async previous({ key, revision, version }) {
        return version > 1 ? await this.get(key, revision - 1) : undefined;
    },

    origins,

    /** Seconds until a lease ends; negative if it has ended. */
    remaining: async (lease) => Number((await call('lease/timetolive', { ID: lease })).TTL ?? 0),

    /** Yields undefined when the watch has begun, and then the changes, as records that may have `isDeleted`. */
    async *watch(prefix, signal) {
        const created = { create_request: below(prefix) };
        for await (const each of stream('watch', created, signal)) {
            const { events = [], created: isFirst, canceled, cancel_reason: reason } = each;
            if (canceled) throw closed(reason);
            if (isFirst) yield undefined;
            for (const { type, kv } of events) {
                yield type === 'DELETE' ? { ...record(kv), isDeleted: true } : record(kv);
            }
        }
    },

    /** Creates a key, or replaces `old`. Returns false if another client was faster. */
    async put(key, value, old, ttl) {
        const lease = ttl ? (await call('lease/grant', { TTL: ttl })).ID : old?.lease;
        const put = { key: btoa(key), value: btoa(value), lease };
        return this.change(key, old, { request_put: put });
    },

    remove(old) {
        return this.change(old.key, old, { request_delete_range: { key: btoa(old.key) } });
    },

    isDenial: (failure) => failure.status === 403,

    /** The keys that a user may read: `{key, end}`, without end for a single key. */
    async readable(name) {
        const { roles = [] } = await call('auth/user/get', { name });
        const all = await Promise.all(roles.map((role) => call('auth/role/get', { role })));
        return all.flatMap((role) => role.perm ?? []).filter((each) => each.permType !== 'WRITE')
            .map(({ key = '', range_end: end = '' }) => ({ key: atob(key), end: atob(end) }));
    },

    async change(key, old, operation) {
        const compare = [{ key: btoa(key), target: 'MOD', mod_revision: String(old?.revision ?? 0) }];
        const { succeeded } = await written(call('kv/txn', { compare, success: [operation] }));
        return succeeded ?? false;
    },
};

const node = (node) =>
    node && {
        key: toBytes(node.key ?? '/'),
        value: toBytes(node.value ?? ''),
        revision: node.modifiedIndex,
        created: node.createdIndex,
        // The API omits a TTL of 0, which a key has just before it is deleted.
        ttl: node.expiration && (node.ttl ?? 0),
        isLossy: node.value?.includes('\ufffd'),
    };

/** Error codes of the v2 API. An HTTP status would not do, because it may come from a proxy. */
const notFound = 100, compareFailed = 101, exists = 105;

async function changed(request) {
    try {
        await written(request);
        return true;
    } catch (failure) {
        if ([notFound, compareFailed, exists].includes(failure.errorCode)) return false;
        throw failure;
    }
}

/** Returns the record of a v2 key, with only `excerpt` bytes of its value if that is set; undefined if there is none. */
async function readFile(key, excerpt) {
    try {
        const found = (await (await keys('GET', key, {}, undefined, { excerpt })).json()).node;
        return found.dir ? undefined : node(found);
    } catch (failure) {
        if (failure.errorCode === notFound) return undefined;
        throw failure;
    }
}

export const v2 = {
    root: '/',

    emptyText: () => t('No keys are listed here. The v2 API hides names that begin with _.'),

    isDenial: (failure) => failure.status === 401 && !hasV2User(),

    /** The v3 roles govern the paths of the v2 API. */
    readable: async (name) => (await v3.readable(name)).filter(({ key }) => key.startsWith('/')),

    async *list(prefix) {
        const response = await keys('GET', prefix, { sorted: true }, undefined, { excerpt: 0 });
        for (const each of (await response.json()).node.nodes ?? []) {
            const key = toBytes(each.key);
            yield each.dir ? [key + '/', true] : [key, false];
        }
    },

    get: (key, _revision = 0, omitsValue = false) => readFile(key, omitsValue ? 0 : undefined),

    /** Returns what `v3.summaries` does. A user may list a directory but not read its key, which has `isDenied`. */
    summaries(names, excerpt) {
        const denied = (failure) => failure.status === 401 ? { value: '', isDenied: true } : Promise.reject(failure);
        return Promise.all(names.map((key) => readFile(key, excerpt).catch(denied)));
    },

    /** Yields what `v3.watch` does. A directory has `isDirectory`, and its key ends with a slash. */
    async *watch(prefix, signal) {
        const query = { wait: true, recursive: true, stream: true };
        const response = await keys('GET', prefix, query, undefined, { signal });
        yield undefined;
        for await (const { action, node: { key, dir, value = '' } } of lines(response)) {
            const isDeleted = ['delete', 'expire', 'compareAndDelete'].includes(action);
            yield { key: toBytes(key) + (dir ? '/' : ''), value: toBytes(value), isDeleted, isDirectory: dir };
        }
    },

    async put(key, value, old, ttl) {
        // The time that is left now, not when the edit began.
        if (old?.ttl) ttl ||= (await this.get(key))?.ttl;
        const query = old ? { prevIndex: old.revision } : { prevExist: false };
        const form = { value: toText(value), ttl: ttl || old?.ttl || '' };
        return changed(keys('PUT', key, query, form));
    },

    remove: (old) => changed(keys('DELETE', old.key, { prevIndex: old.revision })),
};

// The past changes below a prefix. Only a watch finds deletions, and it reads forwards without an end.
// So the changes are read in windows of revisions, the newest window first.

import { closed, responseMilliseconds, socket, stream } from './api.js';
import { size } from './dom.js';
import { below, v3 } from './stores.js';
import { t } from './texts.js';

/** The most bytes of keys and values that the page keeps in memory for one list or export. */
export const heldBytesMax = 64 << 20;
export const bytesOf = ({ key, value = '' }) => key.length + value.length + 64;

export const tooLarge = (command) =>
    new Error(
        t('This is more than the page can hold ({0}). Use {1}.', size(heldBytesMax), `etcd-swift ctl ${command}`),
    );

/** The most revisions that are kept of one window. */
const revisionsMax = 1000;
export const namesMax = 3;
/**
 * The fewest consecutive similar revisions that are merged into one entry, and the number after which a new
 * entry may begin.
 */
const runMin = 51, runMax = 10_000;
/** The longest pauses that do not end a run of similar revisions: within one folder, and between two folders. */
const pauseMillisecondsMax = 10_000, scriptPauseMillisecondsMax = 750;
/**
 * The number of revisions in the smallest window, and the number of changes at which a larger window is made
 * smaller.
 */
const spanMin = 1000, denseMin = 5000;
const askMilliseconds = 100, silenceMilliseconds = 3000;

const ask = JSON.stringify({ progress_request: {} });
const creation = (prefix, from) => ({
    create_request: { ...below(prefix), start_revision: String(from), fragment: true },
});

export const unconfirmed = () =>
    t('Changes may be missing: without a WebSocket, the member cannot confirm that the list is complete.');

export class Compacted extends Error {
    constructor(revision) {
        super(t('Older values have been compacted.'));
        this.revision = revision;
    }
}

/**
 * Passes the events of a watch response up to revision `to` to `take`. Returns whether all events up to `to`
 * have now arrived, which the header of an event or of a progress notification shows.
 */
function deliver(response, to, take) {
    if (response.compact_revision) throw new Compacted(Number(response.compact_revision));
    if (response.canceled) throw closed(response.cancel_reason);
    for (const { type, kv } of response.events ?? []) {
        const revision = Number(kv.mod_revision);
        if (revision > to) return true;
        take({ key: atob(kv.key), revision, isDeleted: type === 'DELETE', isCreated: kv.version === '1' });
    }
    return !response.created && !response.fragment && Number(response.header.revision) >= to;
}

/**
 * Watches over a WebSocket. The member ignores a progress request until the watch has caught up, and only a
 * WebSocket can send that request again. Returns false if the watch was not established in time.
 */
function watchBySocket(request, receive, signal) {
    const own = socket('watch');
    let timer, deadline;
    return new Promise((resolve, reject) => {
        deadline = setTimeout(() => timer || resolve(false), responseMilliseconds);
        signal.addEventListener('abort', () => reject(signal.reason));
        own.onopen = () => own.send(JSON.stringify(request));
        own.onclose = () => timer ? reject(closed()) : resolve(false);
        own.onmessage = ({ data }) => {
            try {
                const { result, error } = JSON.parse(data);
                if (!timer && (!result || result.canceled)) return resolve(false);
                if (!result) throw closed(error?.message);
                timer ??= setInterval(() => own.send(ask), askMilliseconds);
                if (receive(result)) resolve(true);
            } catch (failure) {
                reject(failure);
            }
        };
    }).finally(() => {
        clearInterval(timer);
        clearTimeout(deadline);
        own.onmessage = null;
        own.close();
    });
}

/**
 * Watches over a plain HTTP request. A long silence then has to count as the end of the events, and the
 * result is false.
 */
async function watchByRequest(request, receive, signal) {
    const silence = new AbortController();
    // A proxy may hold back even the first response.
    let timer = setTimeout(() => silence.abort(), responseMilliseconds);
    try {
        for await (const response of stream('watch', request, AbortSignal.any([signal, silence.signal]))) {
            if (receive(response)) return true;
            clearTimeout(timer);
            timer = setTimeout(() => silence.abort(), silenceMilliseconds);
        }
        throw closed();
    } catch (failure) {
        if (silence.signal.aborted) return false;
        throw failure;
    } finally {
        clearTimeout(timer);
    }
}

/** Calls `receive` with the responses until it returns true. Returns whether it has. */
async function watch(prefix, from, receive, signal) {
    signal.throwIfAborted();
    const request = creation(prefix, from);
    return await watchBySocket(request, receive, signal) || watchByRequest(request, receive, signal);
}

/**
 * The newest revisions of a window that have changes, as `{revision, count, created, deleted, first}`.
 * `reached` is set if the window was given up at that revision, because it has too many.
 */
async function summarize(prefix, from, to, signal) {
    const found = [];
    let total = 0, reached;
    function take(change) {
        if (found[0]?.revision !== change.revision) {
            found.unshift({ revision: change.revision, count: 0, created: 0, deleted: 0, first: [] });
            found.splice(revisionsMax);
            total += 1;
        }
        found[0].count += 1;
        if (change.isCreated) found[0].created += 1;
        if (change.isDeleted) found[0].deleted += 1;
        if (found[0].count <= namesMax) found[0].first.push(change);
    }
    const isCertain = await watch(prefix, from, (response) => {
        if (deliver(response, to, take)) return true;
        if (total > denseMin && to - found[0].revision > spanMin) reached = found[0].revision;
        return reached !== undefined;
    }, signal);
    return { found, isCertain, reached };
}

const kindOf = ({ count, created, deleted }) =>
    deleted === count ? 'deleted' : created === count ? 'created' : 'written';

const folderOf = ({ first: [{ key }] }) => key.slice(0, key.lastIndexOf('/') + 1);

/**
 * Returns whether two consecutive revisions may come from one script. Changes of values are grouped only
 * within one folder, because most of them are intended.
 */
function belongTogether(newer, older) {
    if (kindOf(newer) !== kindOf(older)) return false;
    const pause = newer.time && older.time ? newer.time - older.time : 0;
    if (folderOf(newer) === folderOf(older)) return pause <= pauseMillisecondsMax;
    return kindOf(newer) === 'deleted' && pause <= scriptPauseMillisecondsMax;
}

/** Returns how many revisions at the start of a list do the same to different keys, as those of a script do. */
function runLength(found) {
    const keys = new Set();
    for (const [index, each] of found.entries()) {
        if (index && !belongTogether(found[index - 1], each) || keys.has(each.first[0].key)) break;
        keys.add(each.first[0].key);
    }
    return keys.size;
}

/** Returns the entry for revisions in a row, which are given the newest first. */
function entryOf(run) {
    const sum = (name) => run.reduce((total, each) => total + each[name], 0);
    const [{ revision: to, time, first }] = run;
    const authors = new Map(run.map(({ revision, author = '' }) => [revision, author]));
    return { from: run.at(-1).revision, to, time, authors, count: sum('count'), deleted: sum('deleted'), first };
}

/** A reader of the changes below a prefix, backwards from a revision. */
export class Past {
    /** The revisions with changes that have been read, but are in no entry yet. */
    #pending = [];
    /** The oldest revision that can have changes. The first one is that of an empty store. */
    oldest = 2;
    /** The number of revisions in the next window. */
    span = spanMin;
    /** Whether the member has confirmed the end of each window. */
    isCertain = true;

    constructor(prefix, newest) {
        this.prefix = prefix;
        this.newest = this.to = newest;
    }

    /** The newest revision that the entries so far do not cover. */
    get next() {
        return this.#pending[0]?.revision ?? this.to;
    }

    get isAtEnd() {
        return !this.#pending.length && this.to < this.oldest;
    }

    /**
     * Returns up to `most` further entries, perhaps none, as `{from, to, time, authors, count, deleted, first}`.
     * An entry is one revision or a long run of similar ones, and `authors` has the author of each revision.
     * Reads one window at most, and none once it has passed revision `floor`. It may be called again after a failure.
     */
    async older(most, floor, signal) {
        const pending = this.#pending, entries = [];
        const mayContinue = (length) =>
            length === pending.length && length < runMax && this.to >= this.oldest && this.to > floor;
        if (mayContinue(runLength(pending))) pending.push(...await this.#readWindow(signal));
        while (pending.length && entries.length < most) {
            const length = runLength(pending);
            if (mayContinue(length)) break;
            entries.push(entryOf(pending.splice(0, length < runMin ? 1 : length)));
        }
        return entries;
    }

    async #readWindow(signal) {
        const from = Math.max(this.oldest, this.to - this.span + 1);
        try {
            const { found, isCertain, reached } = await summarize(this.prefix, from, this.to, signal);
            if (reached) {
                this.span = Math.ceil((this.to - reached) / 2);
                return [];
            }
            const known = found.length ? await v3.origins(found.map((each) => each.revision)).catch(() => []) : [];
            signal.throwIfAborted();
            found.forEach((each, index) => Object.assign(each, known[index]));
            const isFull = found.length === revisionsMax;
            const first = isFull ? found.at(-1).revision : from;
            this.span = isFull ? Math.max(spanMin, 2 * (this.to - first)) : 8 * this.span;
            this.to = first - 1;
            this.isCertain &&= isCertain;
            return found;
        } catch (failure) {
            if (!(failure instanceof Compacted)) throw failure;
            this.oldest = this.compacted = failure.revision;
            return [];
        }
    }
}

/** The newest revision, for which the user needs no more than the permission for the prefix. */
export async function newestRevision(prefix) {
    return (await v3.ranges([{ ...below(prefix), count_only: true }])).revision;
}

/** Returns all changes of the revisions `from` to `to`, the oldest first. Fails if some may be missing. */
export async function changesOf(prefix, from, to, signal) {
    const changes = [];
    let bytes = 0;
    function take(change) {
        bytes += bytesOf(change);
        if (bytes > heldBytesMax) throw tooLarge('history');
        changes.push(change);
    }
    if (!await watch(prefix, from, (response) => deliver(response, to, take), signal)) throw new Error(unconfirmed());
    return changes;
}

// The past changes below a prefix. Only a watch finds deletions, and it reads forwards without an end.
// So the changes are read in windows of revisions, the newest window first.

import { call, closed, responseMilliseconds, socket, stream } from './api.js';
import { below, v3 } from './stores.js';
import { t } from './texts.js';

/** The revisions that one window keeps, and the keys that it keeps of each. */
export const revisionsMax = 50, namesMax = 3;
/** The revisions of the smallest window, and the changes after which a larger one is made smaller. */
const spanMin = 1000, denseMin = 5000;
const askMilliseconds = 100, silenceMilliseconds = 3000;

const ask = JSON.stringify({ progress_request: {} });
const creation = (prefix, from) => ({
    create_request: { ...below(prefix), start_revision: String(from), fragment: true },
});

export const unconfirmed = () =>
    t('Changes may be missing: without a WebSocket, the member cannot confirm that it has sent all.');

export class Compacted extends Error {
    constructor(revision) {
        super(t('Older values have been compacted.'));
        this.revision = revision;
    }
}

/**
 * Passes the events of a response up to revision `to` to `take`. Returns whether none of these can
 * follow, which the header of events and of a progress notification tells.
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
 * The member ignores a progress request until the watch has caught up, and only a WebSocket can repeat
 * it. Returns false if the socket did not get as far as a watch in time.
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

/** Without a WebSocket, a silence has to be taken for the end. Returns false in that case. */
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

/** Reads the changes below a prefix backwards from a revision. */
export class Past {
    /** The oldest revision that can have changes. The first one is that of an empty store. */
    oldest = 2;
    /** The revisions of the next window. */
    span = spanMin;
    /** Whether the member has confirmed the end of each window. */
    isCertain = true;

    constructor(prefix, newest) {
        this.prefix = prefix;
        this.newest = this.to = newest;
    }

    get isAtEnd() {
        return this.to < this.oldest;
    }

    /** The changes of the next window. It may be called again after a failure. */
    async older(signal) {
        const from = Math.max(this.oldest, this.to - this.span + 1);
        try {
            const { found, isCertain, reached } = await summarize(this.prefix, from, this.to, signal);
            if (reached) {
                this.span = Math.ceil((this.to - reached) / 2);
                return [];
            }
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

/** Calls `take` with all changes of a revision that has some below the prefix. */
export async function changesOf(prefix, revision, take, signal) {
    if (!await watch(prefix, revision, (response) => deliver(response, revision, take), signal)) {
        throw new Error(unconfirmed());
    }
}

/** When revisions were written, in milliseconds; 0 where the member does not know. */
export async function times(revisions) {
    const entries = revisions.map((revision) => ({ revision: String(revision) }));
    return (await call('history/times', { entries })).entries.map((each) => Number(each.time ?? 0));
}

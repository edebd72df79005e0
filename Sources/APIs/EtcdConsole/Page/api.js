// Requests to the member that serves this page. The credentials exist in memory only.

import { t } from './texts.js';

/**
 * Converts text to the form in which the page holds keys and values: a string with one character for each
 * byte. Such strings sort as etcd's keys do.
 */
export const toBytes = (text) =>
    Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join('');

export const toArray = (bytes) => Uint8Array.from(bytes, (character) => character.charCodeAt(0));

/** Decodes bytes as UTF-8. Returns undefined if they are not valid UTF-8. */
export function toText(bytes) {
    try {
        return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(toArray(bytes));
    } catch {
        return undefined;
    }
}

/** Percent-encodes bytes for use in a URL. */
export const escape = (bytes) =>
    bytes.replace(/[^\w\-.~/]/g, (byte) => '%' + byte.charCodeAt(0).toString(16).padStart(2, '0'));
export const unescape = (text) => text.replace(/%(..)/g, (_, digits) => String.fromCharCode(parseInt(digits, 16)));

/**
 * A failed request. `status` is the HTTP status, or 0 if there was no response. `errorCode` is the error code
 * of the v2 API.
 */
export class Failure extends Error {
    constructor(message, status, errorCode) {
        super(message);
        this.status = status;
        this.errorCode = errorCode;
    }
}

/** Returns the failure of a stream that has ended, for the reason that the member has given, if any. */
export const closed = (reason) => new Failure(reason || t('The connection was closed.'));

/** How long to wait for a response. A member times out after seven seconds, and a large body needs time to arrive. */
export const responseMilliseconds = 12_000;
const bodyMilliseconds = 60_000;

/**
 * Fetches a response, with a timeout. With `isStream`, waits only for the beginning of the response. With
 * `excerpt`, a v2 read or a transaction that reads single keys returns only so many bytes of each value.
 */
async function request(
    url,
    credentials,
    { signal = undefined, isStream = false, excerpt = undefined, ...options } = {},
) {
    // Pages of other origins cannot send this field. It works behind any reverse proxy.
    const headers = { 'X-Etcd-Console': '1', ...(credentials && { Authorization: credentials }) };
    if (excerpt !== undefined) headers['X-Etcd-Console-Excerpt'] = excerpt;
    const own = new AbortController(), abort = () => own.abort();
    signal?.throwIfAborted();
    signal?.addEventListener('abort', abort);
    let timer = setTimeout(abort, responseMilliseconds);
    try {
        const response = await fetch(url, { cache: 'no-store', headers, ...options, signal: own.signal });
        if (isStream) return response;
        clearTimeout(timer);
        timer = setTimeout(abort, bodyMilliseconds);
        await response.clone().arrayBuffer();
        return response;
    } catch {
        signal?.throwIfAborted();
        throw new Failure(t('The member does not respond.'), 0);
    } finally {
        clearTimeout(timer);
    }
}

/** `v2Root` exists while only v2 authentication is enabled, as `{password, token, time}`. */
const session = { token: '', basic: '', user: '', isV2Guest: false, v2Root: undefined };
export const user = () => session.user;
export const hasV2User = () => Boolean(session.basic);

export function logOut() {
    Object.assign(session, { token: '', basic: '', user: '', isV2Guest: false, v2Root: undefined });
}

/** Sends a request to the member and returns the response. Throws the member's own error text. */
async function send(path, credentials, options) {
    // Relative, so that a proxy can serve the member below a path of its own.
    const response = await request('../' + path, credentials, options);
    if (response.ok) return response;
    const text = await response.text();
    let body = {};
    try {
        body = JSON.parse(text);
    } catch { /* plain text */ }
    if (response.status === 404 && path.startsWith('v3/') && !body.message) {
        throw new Failure(t('The JSON API is off (--enable-grpc-gateway), or a proxy does not pass it.'));
    }
    const cause = body.cause ? `: ${body.cause}` : '';
    throw new Failure(
        (body.message ?? (text.trim() || `HTTP ${response.status}`)) + cause,
        response.status,
        body.errorCode,
    );
}

export const metrics = async () => (await send('metrics')).text();

/** Returns why the member cannot serve requests, or an empty string if it can. Needs no authentication. */
export async function fault() {
    const response = await request('../health');
    const { health, reason = '' } = await response.json().catch(() => ({}));
    if (health === 'true') return '';
    // An alarm hides the other reasons, and before 3.5 there are none.
    if (/^etcd_server_has_leader 0$/m.test(await metrics())) return t('This member has no leader.');
    if (reason.startsWith('ALARM ')) return t('The alarm {0} is active.', reason.slice(6));
    return t('The health check fails: {0}', reason || `HTTP ${response.status}`);
}

/**
 * Returns one of the JSON reports that the member makes for the console, or `{login: API}` if the user has to
 * log in.
 */
async function report(name) {
    const response = await request(name, session.token || session.basic);
    if (!response.ok && response.status !== 401) throw new Failure(`HTTP ${response.status}`, response.status);
    return response.json();
}

/** Returns the report of `diagnose`, which takes some seconds. It has no `findings` if the user has to log in. */
export const diagnosis = () => report('findings');

/** The status of the cluster, or `{login: API}` if the user has to log in. */
export async function status() {
    const { basic } = session, status = await report('status');
    // The v2 API needs the password with each request, the v3 API never again.
    if (basic && !status.login && !status.v2Users) session.basic = '';
    return status;
}

export async function logIn(api, name, password) {
    logOut();
    const basic = 'Basic ' + btoa(toBytes(`${name}:${password}`));
    if (api === 'v3') session.token = (await call('auth/authenticate', { name, password })).token;
    else session.v2Root = { password, time: 0 };
    Object.assign(session, { basic, user: name });
}

/** Makes a unary call of the v3 API through the JSON gateway. */
export async function call(method, body = {}, { token = session.token, ...options } = {}) {
    const response = await send('v3/' + method, token, {
        method: 'POST',
        body: JSON.stringify(body),
        ...options,
    });
    return response.json();
}

/** Half of the time for which the token of a v2 root is valid. */
const v2TokenMilliseconds = 300_000;

/**
 * Makes a call that tells root more than other users. With only v2 authentication, a v2 root needs a token for
 * that. Other v2 users get no token, and call without one.
 */
export async function callAsRoot(method, body) {
    const login = session.v2Root;
    if (!login) return call(method, body);
    if (Date.now() - login.time > v2TokenMilliseconds) {
        login.time = Date.now();
        login.token = call('auth/authenticate', { name: session.user, password: login.password })
            .then(({ token }) => token, (failure) => {
                if (failure.status === 400) return '';
                login.time = 0;
                throw failure;
            });
    }
    return call(method, body, { token: await login.token });
}

/** The responses of a streaming call, until `signal` aborts it. */
export async function* stream(method, body, signal) {
    const options = { method: 'POST', body: JSON.stringify(body), signal, isStream: true };
    for await (const line of lines(await send('v3/' + method, session.token, options))) {
        if (line.error) throw closed(line.error.message);
        yield line.result;
    }
}

/** Opens a WebSocket for a streaming call. A browser cannot set its headers, so the token is sent as a subprotocol. */
export const socket = (method) =>
    new WebSocket(
        new URL('../v3/' + method, location.href).href.replace(/^http/, 'ws'),
        session.token ? ['Bearer', session.token] : [],
    );

/** A request to the v2 API, with the fields of a form for writes. `settings` are those of `request`. */
export async function keys(method, key, query = {}, form, settings = {}) {
    const path = `v2/keys${escape(key)}?${new URLSearchParams(query)}`;
    const options = { method, ...settings, isStream: query.wait, body: form && new URLSearchParams(form) };
    // If v2 users are enabled, those of v3 may be unknown, and `--enable-v2` admits guests. The last
    // successful choice comes first, so that the member does not reject a password for each key of a list.
    const sendAs = (isGuest) => send(path, isGuest ? '' : session.basic || session.token, options);
    const isGuest = session.isV2Guest && method === 'GET';
    try {
        return await sendAs(isGuest);
    } catch (failure) {
        if (failure.status !== 401 || !session.token) throw failure;
        const response = await sendAs(!isGuest);
        session.isV2Guest = !isGuest;
        return response;
    }
}

/** Yields the JSON documents of a response that has one on each line. */
export async function* lines(response) {
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    try {
        for (let rest = '';;) {
            const { value, done } = await reader.read();
            if (done) return;
            const parts = (rest + value).split('\n');
            rest = parts.pop();
            for (const part of parts) if (part.trim()) yield JSON.parse(part);
        }
    } finally {
        reader.cancel().catch(() => {});
    }
}

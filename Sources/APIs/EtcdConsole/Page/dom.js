// Helpers that create DOM elements and format values. Data from the cluster enters the page only as text
// nodes.

import { toText } from './api.js';
import { language, t } from './texts.js';

/** Creates an element. Properties are attributes, or listeners if they start with `on`. */
export function h(name, properties = {}, ...children) {
    const element = document.createElement(name);
    for (const [key, value] of Object.entries(properties)) {
        if (key.startsWith('on')) element.addEventListener(key.slice(2), value);
        else if (value === true) element.setAttribute(key, '');
        else if (value !== undefined && value !== false) element.setAttribute(key, value);
    }
    element.append(...children.flat().filter((child) => child !== undefined && child !== false));
    return element;
}

/** Creates a button that does not submit its form. */
export const button = (label, onclick, properties) => h('button', { type: 'button', onclick, ...properties }, label);

/** Creates a field for the name of a key, which the browser must not correct. */
export function nameField(label, properties) {
    const verbatim = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };
    return h('input', { 'aria-label': label, placeholder: label, ...verbatim, ...properties });
}

/** Returns the row with the headings of a table. */
export const headings = (labels) => h('tr', {}, labels.map((label) => h('th', { scope: 'col' }, label)));

/** Returns a row with one cell for each label. A narrow window shows the labels in the cells. */
export const row = (labels, cells) =>
    h(
        'tr',
        {},
        labels.map((label, index) =>
            index ? h('td', { 'data-label': label }, cells[index]) : h('th', { scope: 'row' }, cells[0])
        ),
    );

export const table = (labels, rows) =>
    h('table', {}, h('thead', {}, headings(labels)), h('tbody', {}, rows.map((cells) => row(labels, cells))));

/**
 * Gives an element new children, which must have no listeners. The nodes that are the same as before stay, so
 * that the focus, the selection and the scroll position survive.
 */
export function patch(element, children) {
    const old = [...element.childNodes], next = children.filter(Boolean);
    next.forEach((child, index) => {
        if (!old[index]) element.append(child);
        else if (old[index].cloneNode().isEqualNode(child.cloneNode())) patch(old[index], [...child.childNodes]);
        else old[index].replaceWith(child);
    });
    for (const child of old.slice(next.length)) child.remove();
}

/** Marks one of several links as the one that is open. */
export function markCurrent(links, current) {
    for (const link of links) {
        if (link === current) link.setAttribute('aria-current', 'true');
        else link.removeAttribute('aria-current');
    }
}

export function svg(name, attributes, ...children) {
    const element = document.createElementNS('http://www.w3.org/2000/svg', name);
    for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
    element.append(...children);
    return element;
}

const usualEscapes = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/** Returns the escape sequence for a character that cannot be shown as it is. */
export const escapeOf = (character) => usualEscapes[character] ?? `\\u{${character.codePointAt(0).toString(16)}}`;

/** Returns a text in which the characters that could hide or reorder others are escaped. */
export const visible = (text) => text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, escapeOf);

/** Returns a key as visible text. Unless it is UTF-8, its bytes outside ASCII are escaped, too. */
export function readable(bytes) {
    const text = toText(bytes);
    if (text !== undefined) return visible(text);
    return bytes.replace(/[^ -~]/g, (byte) => usualEscapes[byte] ?? '\\x' + hex(byte));
}

export const hex = (byte) => byte.charCodeAt(0).toString(16).padStart(2, '0');

/** Returns the ID of a lease as etcdctl prints it. */
export const leaseName = (id) => BigInt(id).toString(16).replace(/\w+/, (hex) => hex.padStart(id < 0 ? 15 : 16, '0'));

export const leaseLink = (id) => h('a', { class: 'mono', href: `#leases:${leaseName(id)}` }, leaseName(id));

const format = (value, options) => new Intl.NumberFormat(language, options).format(value);
const unit = (value, name, digits = 0) =>
    format(value, {
        style: 'unit',
        unit: name,
        unitDisplay: 'short',
        maximumFractionDigits: digits,
    });

export const number = (value) => format(value, { maximumFractionDigits: value < 10 ? 1 : 0 });

export function size(bytes) {
    const units = ['B', 'KB', 'MB', 'GB', 'TB'];
    let step = 0;
    for (; bytes >= 1000 && step < 4; step += 1) bytes /= 1024;
    return `${number(bytes)} ${units[step]}`;
}

/** Formats a duration that is given in seconds. */
export function remaining(seconds) {
    if (seconds < 120) return unit(seconds, 'second');
    if (seconds < 7200) return unit(seconds / 60, 'minute');
    return seconds < 172800 ? unit(seconds / 3600, 'hour') : unit(seconds / 86400, 'day');
}

/**
 * Formats the remaining TTL of a lease or key. `seconds` is negative after the expiry, and undefined if it is
 * not known.
 */
export function timeLeft(seconds) {
    if (seconds === undefined) return t('not known');
    return seconds < 0 ? t('expired or revoked') : remaining(seconds);
}

/** Formats a latency that is given in seconds. */
export const latency = (seconds) =>
    seconds < 1
        ? `${format(seconds * 1000, { maximumSignificantDigits: 2 })} ms`
        : `${format(seconds, { maximumSignificantDigits: 2 })} s`;

export const clock = (time) => new Intl.DateTimeFormat(language, { timeStyle: 'medium' }).format(time);

export const moment = (time) =>
    new Intl.DateTimeFormat(language, { dateStyle: 'medium', timeStyle: 'medium' }).format(time);

/** Returns a line that shows when a list was read, with a button that reads it again. Call `mark` to set the time. */
export function readAt(onclick) {
    const time = h('span');
    const element = h('p', { class: 'read soft', hidden: true }, time, button(t('Refresh'), onclick));
    return {
        element,
        mark() {
            time.textContent = t('Read at {0}', moment(Date.now()));
            element.hidden = false;
        },
    };
}

// When the revisions of the v3 keys were written, and by whom.

import { callAsRoot } from './api.js';
import { h, visible } from './dom.js';
import { t } from './texts.js';

function authorText({ user = '', address = '', expired = false } = {}) {
    if (expired) return t('lease expired');
    return visible(user && address ? `${user} (${address})` : user || address);
}

/**
 * Returns `{time, author}` for each of at most 1000 revisions. The time is in milliseconds, and the author is a
 * text. They are 0 and empty where the member does not know them.
 */
export async function origins(revisions) {
    const request = { entries: revisions.map((revision) => ({ revision: String(revision) })) };
    const { entries } = await callAsRoot('history/times', request);
    return entries.map((each) => ({ time: Number(each.time ?? 0), author: authorText(each.author) }));
}

/** Returns the element for the text of an author, which takes no room while it is empty. */
export const authorLabel = (text = '') => h('bdi', { class: 'author', title: t('Author') }, text);

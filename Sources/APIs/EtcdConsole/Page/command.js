// Shows the commands for what the page does not do itself, because only they check all keys first.

import { toBytes, toText, user } from './api.js';
import { h, hex, visible } from './dom.js';
import { notice } from './editor.js';
import { t } from './texts.js';

/** Returns bytes as one word of a shell. Those that cannot be shown need bash or zsh. */
export function word(bytes) {
    if (/^[\w/.:@,-]+$/.test(bytes)) return bytes;
    const text = toText(bytes);
    if (text !== undefined && visible(text) === text) return `'${text.replaceAll("'", "'\\''")}'`;
    return `$'${bytes.replace(/[^ -&(-[\]-~]/g, (byte) => '\\x' + hex(byte))}'`;
}

/** Shows a command of `ctl` for this member and this user. */
export function showCommand(title, words) {
    const flags = [`--endpoints ${word(location.origin)}`, user() && `--user ${word(toBytes(user()))}`];
    notice(
        title,
        h('p', {}, t('Run this command. It shows the changes, and asks before it writes them.')),
        h('pre', { tabindex: '0' }, ['etcd-swift ctl', ...flags, words].filter(Boolean).join(' ')),
        location.protocol === 'https:' &&
            h('p', { class: 'soft' }, t('For TLS, add your certificates with {0}.', '--cacert, --cert, --key')),
    );
}

// The addresses of folders and keys, in the form `#VIEW:PREFIX:REST`.

import { escape } from './api.js';

export const folderOf = (key) => key.slice(0, key.lastIndexOf('/') + 1);

/** The open prefix of a key space, and the open key if there is one. */
export class Place {
    prefix;
    key;

    constructor(view) {
        this.view = view;
    }

    /** Returns the address of a prefix, or with `rest` that of a key below it. */
    link(prefix, rest) {
        return `#${this.view}:${escape(prefix)}${rest === undefined ? '' : ':' + escape(rest)}`;
    }

    /** Returns the address of a key in the list of a prefix, by default that of its folder. */
    linkTo(key, prefix = folderOf(key)) {
        return this.link(prefix, key.slice(prefix.length));
    }
}

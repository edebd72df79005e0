// The difference between two values.

import { h, number } from './dom.js';
import { t } from './texts.js';
import { forms, linesOf } from './value.js';

/** Limits: the most edits that the search tries, the most lines that are shown, and the most characters of a line. */
const stepsMax = 2000, linesMax = 2000, widthMax = 600;

/** Returns the lengths of the common beginning and the common end of two lists or strings. The two do not overlap. */
function shared(a, b) {
    const most = Math.min(a.length, b.length);
    let start = 0, end = 0;
    while (start < most && a[start] === b[start]) start += 1;
    while (start + end < most && a.at(-1 - end) === b.at(-1 - end)) end += 1;
    return [start, end];
}

/**
 * Returns the shortest edit script that turns `a` into `b`, by Myers' algorithm; undefined if it needs too
 * many edits.
 */
function signs(a, b) {
    // For each diagonal x - y, the path that gets furthest, linked to its earlier steps.
    const paths = new Map().set(1, { x: 0 });
    for (let steps = 0; steps <= stepsMax; steps += 1) {
        for (let diagonal = -steps; diagonal <= steps; diagonal += 2) {
            const above = paths.get(diagonal + 1), left = paths.get(diagonal - 1);
            const isAdded = diagonal === -steps || (diagonal < steps && left.x < above.x);
            const start = isAdded ? above.x : left.x + 1;
            let x = start;
            while (x < a.length && a[x] === b[x - diagonal]) x += 1;
            let path = { x, same: x - start, sign: isAdded ? '+' : '-', earlier: isAdded ? above : left };
            paths.set(diagonal, path);
            if (x < a.length || x - diagonal < b.length) continue;
            let all = '';
            for (; path.earlier; path = path.earlier) all = path.sign + ' '.repeat(path.same) + all;
            return all.slice(1);
        }
    }
}

/** All lines of both lists, as pairs of sign and line. */
export function compared(old, now) {
    const [start, end] = shared(old, now);
    const a = old.slice(start, old.length - end), b = now.slice(start, now.length - end);
    const middle = signs(a, b) ?? '-'.repeat(a.length) + '+'.repeat(b.length);
    let x = 0, y = 0;
    return Array.from(' '.repeat(start) + middle + ' '.repeat(end), (sign) => {
        if (sign === ' ') y += 1;
        return [sign, sign === '+' ? now[y++] : old[x++]];
    });
}

/** The part of a long line in which it differs from another. */
function clipped(line, other = '') {
    if (line.length <= widthMax) return line;
    const [start, end] = shared(line, other);
    const from = Math.max(0, start - 60), to = Math.min(line.length - end + 60, from + widthMax);
    return (from ? '…' : '') + line.slice(from, to) + (to < line.length ? '…' : '');
}

/** The lines that differ between two values, with those around them. */
export function difference(old, now) {
    if (old === now) return [h('p', { class: 'soft' }, t('The values are equal.'))];
    // If all lines of both end with CRLF, the CR tells nothing.
    if ([old, now].every((each) => forms(each).includes('text') && !/(^|[^\r])\n/.test(each))) {
        [old, now] = [old, now].map((each) => each.replaceAll('\r\n', '\n'));
    }
    // Single-line JSON is indented before the comparison, unless that would hide the difference.
    const isCompact = ![old, now].some((each) => each.trimEnd().includes('\n'));
    const others = forms(now);
    let lines;
    for (const form of forms(old).filter((each) => others.includes(each) && (each !== 'json' || isCompact))) {
        lines = compared(linesOf(old, form), linesOf(now, form));
        if (lines.some(([sign]) => sign !== ' ')) break;
    }
    const isChanged = ([sign]) => sign !== ' ';
    const near = [...lines.keys()].filter((index) => lines.slice(Math.max(0, index - 3), index + 4).some(isChanged));
    const block = h('pre', { tabindex: '0', class: 'difference' });
    near.slice(0, linesMax).forEach((index, position) => {
        const [sign, line] = lines[index];
        const [otherSign, other] = lines[sign === '-' ? index + 1 : index - 1] ?? [];
        const isPair = sign !== ' ' && otherSign !== sign;
        if (position && near[position - 1] < index - 1) block.append('  ⋮\n');
        block.append(
            h({ '-': 'del', '+': 'ins' }[sign] ?? 'span', {}, `${sign} ${clipped(line, isPair ? other : '')}\n`),
        );
    });
    return near.length <= linesMax
        ? [block]
        : [block, h('p', { class: 'soft' }, t('Only the first {0} lines are shown.', number(linesMax)))];
}

// The busiest keys and clients of the last minute, and the largest keys and prefixes.

import { h, number, patch, size, table } from './dom.js';
import { below } from './stores.js';
import { t } from './texts.js';
import { clientLine, foreign, keysLine, rateLabels, rates } from './usage.js';

export const rankMax = 10;

/** Returns a card. Its `show` takes the rows, or undefined while they are not known, and a note. */
function ranking(title, labels) {
    const content = h('div', {}, h('p', { class: 'soft' }, t('Loading …')));
    return {
        element: h('section', { class: 'card ranking' }, h('h2', {}, title), content),
        show(rows, note) {
            patch(content, [
                rows && (rows.length ? table(labels, rows) : h('p', { class: 'soft' }, t('none yet'))),
                note && h('p', { class: 'soft remark' }, note),
            ]);
        },
    };
}

/** The member names a prefix without the end of its range. */
const prefixLine = (keys = {}) => keysLine({ ...keys, ...below(atob(keys.key ?? '')) });

const pair = (kind, ...cards) => h('div', { class: `pair ${kind}` }, cards.map((each) => each.element));

export function rankings() {
    const keys = ranking(t('Busiest keys'), [t('Key'), t('A client'), ...rateLabels()]);
    const clients = ranking(t('Busiest clients'), [t('Client'), t('User agent'), ...rateLabels()]);
    const largeKeys = ranking(t('Largest keys'), [t('Key'), t('Size')]);
    const prefixes = ranking(t('Largest prefixes'), [t('Prefix'), t('Keys'), t('Size')]);
    const first = (list = []) => list.slice(0, rankMax), bytes = (each) => size(Number(each.bytes ?? 0));
    let hasSizes = false;
    return {
        busiest: pair('busiest', keys, clients),
        largest: pair('largest', largeKeys, prefixes),

        /** Shows a `UsageReport`. The earlier sizes stay if it has none. */
        show(report) {
            keys.show(
                first(report.keys).map((each) => [keysLine(each.keys), clientLine(each.client), ...rates(each.load)]),
                t('Of the last minute. The numbers are approximate.'),
            );
            clients.show(
                first(report.clients).map(({ name, load }) => [clientLine(name), foreign(name?.agent), ...rates(load)]),
                t('Of the last minute.'),
            );
            const { sizes } = report;
            if (!sizes) return;
            hasSizes = true;
            const note = sizes.partial
                ? t('Keys measured so far: {0} …', number(Number(sizes.measured ?? 0)))
                : t('Without older values. "Refresh" measures again.');
            largeKeys.show(first(sizes.keys).map((each) => [keysLine(each.keys), bytes(each)]), note);
            const prefixRow = (each) => [prefixLine(each.keys), number(Number(each.count ?? 0)), bytes(each)];
            prefixes.show(first(sizes.prefixes).map(prefixRow), note);
        },

        /** Replaces the numbers that are now out of date with the reason. */
        fail({ message }) {
            for (const card of [keys, clients, ...hasSizes ? [] : [largeKeys, prefixes]]) card.show(undefined, message);
        },
    };
}

// Plots of the last minutes, from differences between two readings of /metrics.

import { clock, h, latency, number, svg } from './dom.js';
import { t } from './texts.js';

/** The most readings that are kept (five minutes), and the fewest that a plot spans (one minute). */
const readingsMax = 100, readingsMin = 20;

/** The usual time between two readings, and the longest time that is not drawn as a gap. */
const stepMilliseconds = 3000, gapMilliseconds = 15_000;

const reads = ['Range', 'ReadonlyTxn'], writes = ['Put', 'Txn', 'DeleteRange'];

const gauges = {
    etcd_debugging_mvcc_keys_total: 'keys',
    etcd_debugging_mvcc_current_revision: 'revision',
    etcd_debugging_mvcc_watcher_total: 'watchers',
    etcd_swift_v2_keys: 'v2Keys',
    etcd_swift_v2_keys_bytes: 'v2Bytes',
    process_start_time_seconds: 'start',
};

/**
 * Parses `/metrics` into request counts, the cumulative buckets of two latency histograms, and the state of
 * backups.
 */
function read(text) {
    const sums = { time: Date.now(), reads: 0, writes: 0, v2: 0, requests: {}, syncs: {}, backups: {} };
    const lines = /^(\w+)(?:{(.*)})? (\S+)$/gm;
    for (const [, name, labels = '', value] of text.matchAll(lines)) {
        const type = /type="(\w+)"/.exec(labels)?.[1], bound = /le="(.+?)"/.exec(labels)?.[1];
        const add = (table, key) => {
            table[key] = (table[key] ?? 0) + Number(value);
        };
        if (name === 'etcd_server_request_duration_seconds_bucket') add(sums.requests, bound);
        else if (name === 'etcd_disk_wal_fsync_duration_seconds_bucket') add(sums.syncs, bound);
        else if (name === 'etcd_server_request_duration_seconds_count') {
            if (reads.includes(type)) add(sums, 'reads');
            if (writes.includes(type)) add(sums, 'writes');
        } else if (gauges[name]) sums[gauges[name]] = Number(value);
        else if (name.startsWith('etcd_swift_backup_')) add(sums.backups, name.replace('etcd_swift_backup_', ''));
        else if (/^etcd_debugging_store_(reads|writes)_total$/.test(name)) add(sums, 'v2');
    }
    return sums;
}

/** Estimates a quantile of the observations between two readings of a histogram, as Prometheus does. */
export function quantile(share, before, after) {
    const buckets = Object.entries(after)
        .map(([bound, count]) => [bound === '+Inf' ? Infinity : Number(bound), count - (before[bound] ?? 0)])
        .sort((a, b) => a[0] - b[0]);
    const wanted = share * (buckets.at(-1)?.[1] ?? 0);
    if (!wanted) return undefined;
    let lower = 0, below = 0;
    for (const [bound, count] of buckets) {
        if (count >= wanted) {
            return bound === Infinity ? lower : lower + (bound - lower) * (wanted - below) / (count - below);
        }
        [lower, below] = [bound, count];
    }
}

/** The throughput and latencies between consecutive readings of `/metrics`. */
export class Samples {
    all = [];
    /** The latest reading. */
    latest;

    add(text) {
        const now = read(text), last = this.latest;
        this.latest = now;
        if (!last) return;
        if (now.time - last.time > gapMilliseconds || now.start !== last.start) return this.addGap(last.time, now.time);
        const seconds = (now.time - last.time) / 1000;
        const rate = (key) => Math.max(0, now[key] - last[key]) / seconds;
        this.all.push({
            time: now.time,
            reads: rate('reads'),
            writes: rate('writes'),
            v2: rate('v2'),
            request50: quantile(0.5, last.requests, now.requests),
            request99: quantile(0.99, last.requests, now.requests),
            sync50: quantile(0.5, last.syncs, now.syncs),
            sync99: quantile(0.99, last.syncs, now.syncs),
        });
        if (this.all.length > readingsMax) this.all.shift();
    }

    /** Adds empty samples for a time in which the page was hidden or the member was unreachable. */
    addGap(start, end) {
        const length = Math.min(readingsMax, Math.ceil((end - start) / stepMilliseconds));
        const gap = Array.from({ length }, (_, index) => ({ time: end - (length - 1 - index) * stepMilliseconds }));
        this.all = [...this.all, ...gap].slice(-readingsMax);
    }
}

/** Rounds up to 1, 2 or 5 times a power of ten. */
function ceiling(value) {
    const power = 10 ** Math.floor(Math.log10(value || 1));
    return [1, 2, 5, 10].find((step) => step * power >= value) * power;
}

/** Returns the commands of a path through `values`, which has gaps where they are undefined. */
function pathOf(values, x, limit) {
    return values.map((value, index) => {
        if (value === undefined) return '';
        const command = values[index - 1] === undefined ? 'M' : 'L';
        return `${command}${x(index).toFixed(2)} ${(100 - 100 * value / limit).toFixed(2)}`;
    }).join('');
}

/** Returns the title of a plot, with the name and the element for the value of each series. */
function caption(title, series, values) {
    const legend = series.map(([, name], index) => h('div', { class: `s${index}` }, h('dt', {}, name), values[index]));
    return h('figcaption', {}, h('h2', {}, title), h('dl', {}, legend));
}

function plot(title, format, series) {
    let samples = [], chosen;
    const lines = series.map((_, index) => svg('path', { class: `line s${index}` }));
    const cursor = svg('path', { class: 'cursor' });
    const picture = svg(
        'svg',
        { viewBox: '0 0 100 100', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
        svg('path', { class: 'grid', d: 'M0 0H100M0 50H100M0 100H100' }),
        ...lines,
        cursor,
    );
    const values = series.map(() => h('dd'));
    const top = h('span', { class: 'top' }), middle = h('span', { class: 'middle' });
    const start = h('span'), time = h('span');
    let span = readingsMin;
    const area = h('div', { class: 'area' }, picture, top, middle);
    const x = (index) => 100 - 100 * (samples.length - 1 - index) / (span - 1);

    function show() {
        const index = chosen ?? samples.length - 1;
        series.forEach(([key], position) => {
            const value = samples[index]?.[key];
            values[position].textContent = value === undefined ? '–' : format(value);
        });
        cursor.setAttribute('d', chosen === undefined ? '' : `M${x(index)} 0V100`);
        time.textContent = samples[index] ? clock(samples[index].time) : '';
    }
    area.addEventListener('pointermove', (event) => {
        const { left, width } = area.getBoundingClientRect();
        const back = Math.round((1 - (event.clientX - left) / width) * (span - 1));
        chosen = samples.length ? Math.max(0, samples.length - 1 - back) : undefined;
        show();
    });
    area.addEventListener('pointerleave', () => {
        chosen = undefined;
        show();
    });
    return {
        element: h(
            'figure',
            { class: 'card plot' },
            caption(title, series, values),
            area,
            h('footer', {}, start, time),
        ),
        update(all) {
            samples = all;
            span = Math.max(readingsMin, all.length);
            start.textContent = all.length ? clock(all[0].time - (span - all.length) * stepMilliseconds) : '';
            const limit = ceiling(Math.max(0, ...samples.flatMap((each) => series.map(([key]) => each[key] ?? 0))));
            top.textContent = samples.length ? format(limit) : t('The first values appear in a moment.');
            middle.textContent = samples.length ? format(limit / 2) : '';
            series.forEach(([key], position) => {
                lines[position].setAttribute('d', pathOf(samples.map((each) => each[key]), x, limit));
            });
            show();
        },
    };
}

export function plots() {
    const perSecond = (value) => `${number(value)}/s`;
    const all = [
        plot(t('Throughput'), perSecond, [['reads', t('reads')], ['writes', t('writes')], ['v2', 'v2']]),
        plot(t('Request latency'), latency, [['request50', t('median')], ['request99', t('99th percentile')]]),
        plot(t('WAL fsync latency'), latency, [['sync50', t('median')], ['sync99', t('99th percentile')]]),
    ];
    return {
        element: h('section', { class: 'plots', 'aria-label': t('Plots') }, all.map((each) => each.element)),
        update: (samples) => all.forEach((each) => each.update(samples)),
    };
}

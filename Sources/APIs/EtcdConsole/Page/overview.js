// The members and their health, the findings, and the backups and plots of this member.

import { backups, findings } from './findings.js';
import { plots } from './plots.js';
import { clock, h, headings, number, size, visible } from './dom.js';
import { t } from './texts.js';

const hexadecimal = (id) => BigInt(id ?? 0).toString(16);

/** Returns the text for a member that is running but serves no clients. */
function waitingOf({ state, situation }) {
    const text = {
        forming: t('waits to bootstrap the cluster'),
        joining: t('waits to join'),
        repairing: t('waits to be repaired'),
        starting: t('is starting'),
        stopping: t('is stopping'),
    }[state] ?? state;
    return situation ? `${text}: ${situation}` : text;
}

const quorumOf = (voters) => Math.floor(voters.length / 2) + 1;

/** Returns what is known about the quorum while some members do not respond. */
function quorumNotes(voters, { fault, time }) {
    const responding = voters.filter((each) => each.status).length;
    return [
        fault === '' && t('A linearizable read succeeded at {0}.', clock(time)),
        t('Voting members that respond: {0} of {1}. A quorum needs {2}.', responding, voters.length, quorumOf(voters)),
    ].filter(Boolean);
}

/**
 * Returns the health of the cluster as `{level, title, notes}`, where the level is `good`, `warn`, `bad` or
 * `unknown`. `found` has the `list` of findings, their result `hasQuorum` and the member's `fault`, as far as
 * they are known, and the `failure` of a request for them.
 * `doubt` is set if the status is out of date, and has the level and title to show then.
 */
export function health({ member: ownID, members, alarms, v2Keys }, found, doubt) {
    if (doubt) return { ...doubt, notes: [] };
    const voters = members.filter((each) => !each.isLearner);
    const own = members.find((each) => each.member.id === ownID);
    const lost = members.filter((each) => !each.status), silent = lost.filter((each) => !each.waiting);
    const spare = voters.filter((each) => each.status).length - quorumOf(voters);
    const name = (id) => nameOf(members.find((each) => each.member.id === id));
    const notes = alarms.map(({ member, alarm }) => ({
        NOSPACE: t(
            'The database of {0} is over its quota. Until there is space again, v3 keys can be deleted, but not written.',
            name(member),
        ),
        DISKFULL: t('The disk of {0} is full, so this member rejects writes.', name(member)),
        CORRUPT: t('Data inconsistency: the keys of {0} differ from those of the other members.', name(member)),
    }[alarm] ?? `${name(member)}: ${alarm}`));
    if (v2Keys) notes.push(v2Keys.replace(/^etcdserver: /, ''));
    // Peers that do not report their status may still vote, so only a failed read shows a missing quorum. With an
    // alarm, the health check fails without a read.
    const readFails = found.fault && !alarms.length;
    if (!Number(own?.status?.leader) || (spare < 0 && readFails)) {
        const title = spare < 0 ? t('{0} cannot reach a quorum', nameOf(own)) : t('{0} has no leader', nameOf(own));
        notes.unshift(
            t('Writes and linearizable reads need a leader and a quorum: more than half of the voting members.'),
        );
        if (silent.length) {
            notes.push(t('The other members may still have a quorum. Check them before any disaster recovery.'));
        }
        return { level: 'bad', title, notes };
    }
    if (readFails) notes.unshift(found.fault);
    if (found.fault || alarms.length) return { level: 'bad', title: t('The cluster needs attention'), notes };
    if (lost.length) {
        notes.unshift(...quorumNotes(voters, found));
        const title = silent.length
            ? t('{0} cannot reach {1}', nameOf(own), silent.map(nameOf).join(', '))
            : `${nameOf(lost[0])} ${waitingOf(lost[0].waiting)}`;
        return { level: 'warn', title, notes };
    }
    if (found.list?.some((each) => each.severity === 'problem')) {
        return { level: 'bad', title: t('The cluster needs attention'), notes };
    }
    if (v2Keys) return { level: 'warn', title: t('The v2 keys are read-only'), notes };
    if (found.failure) return { level: 'warn', title: t('The findings cannot be read'), notes };
    if (!found.list) return { level: 'unknown', title: t('Checking the cluster …'), notes };
    if (!found.hasQuorum || found.list.some((each) => each.severity === 'unknown')) {
        return { level: 'unknown', title: t('The health of the cluster is not known'), notes };
    }
    return { level: 'good', title: t('The cluster is healthy'), notes };
}

const nameOf = (each) => each?.member.name || each?.member.id || '?';

/** Returns a row of the member table. `update` fills it in place, so that the user's text selection survives. */
function row() {
    const cells = Object.fromEntries(
        ['name', 'badges', 'id', 'clientURLs', 'peerURLs', 'version', 'lag', 'space', 'bar', 'file']
            .map((key) => [key, h('span', { class: key })]),
    );
    const used = h('i'), free = h('i');
    cells.bar.append(used, free);
    const element = h(
        'tr',
        {},
        h('th', { scope: 'row' }, cells.name, cells.badges, cells.id),
        h('td', { class: 'urls', 'data-label': t('Client URLs') }, cells.clientURLs),
        h('td', { class: 'urls', 'data-label': t('Peer URLs') }, cells.peerURLs),
        h('td', { 'data-label': t('Version') }, cells.version),
        h('td', { 'data-label': t('Entries behind') }, cells.lag),
        h('td', { 'data-label': t('Database') }, cells.space, cells.bar, cells.file),
    );
    const set = (key, text) => {
        if (cells[key].textContent !== text) cells[key].textContent = text;
    };
    return {
        element,
        update({ member, isLearner, status, waiting }, { leader, committed, own, alarms }) {
            const badges = [
                member.id === leader && ['leader', t('leader')],
                isLearner && ['learner', t('learner')],
                member.id === own && ['own', t('serves this page')],
                !status && ['bad', waiting ? waitingOf(waiting) : t('unreachable')],
                ...alarms.filter((each) => each.member === member.id).map((each) => ['bad', each.alarm]),
            ].filter(Boolean);
            element.className = badges.some((each) => each[0] === 'bad') ? 'bad' : 'good';
            set('name', nameOf({ member }));
            set('id', member.id);
            for (const key of ['clientURLs', 'peerURLs']) set(key, member[key]?.map(visible).join('\n') || '–');
            if (cells.badges.textContent !== badges.map((each) => each[1]).join('')) {
                cells.badges.replaceChildren(
                    ...badges.map(([kind, text]) => h('span', { class: `badge ${kind}` }, text)),
                );
            }
            set('version', status?.version ?? '–');
            const isKnown = status?.dbSize !== undefined;
            const lag = Math.max(0, committed - Number(status?.raftAppliedIndex ?? 0));
            set('lag', isKnown ? number(lag) : '–');
            const inUse = Number(status?.dbSizeInUse ?? 0), file = Number(status?.dbSize ?? 0);
            const quota = Number(status?.dbSizeQuota ?? 0), full = Math.max(quota, file);
            set('space', !isKnown ? '–' : quota > 0 ? t('{0} of {1}', size(inUse), size(quota)) : size(inUse));
            set('file', isKnown ? t('file: {0}', size(file)) : '');
            cells.bar.hidden = !isKnown;
            cells.bar.classList.toggle('tight', inUse > quota * 0.8 && quota > 0);
            used.style.width = `${100 * inUse / full}%`;
            free.style.width = `${100 * (file - inUse) / full}%`;
        },
    };
}

export function overview() {
    const title = h('h1', { tabindex: '-1' }), detail = h('p'), notes = h('ul', { class: 'notes' });
    const banner = h('header', { role: 'status' }, title, detail, notes);
    const body = h('tbody');
    const rows = new Map();
    const heads = ['Member', 'Client URLs', 'Peer URLs', 'Version', 'Entries behind', 'Database']
        .map((text) => t(text));
    const charts = plots(), findingsCard = findings(), backupsCard = backups();
    return {
        element: h(
            'div',
            { class: 'overview' },
            banner,
            h(
                'section',
                { class: 'card' },
                h('h2', {}, t('Members')),
                h('table', {}, h('thead', {}, headings(heads)), body),
            ),
            h('div', { class: 'pair' }, findingsCard.element, backupsCard.element),
            charts.element,
        ),
        draw(status, samples, found, doubt) {
            const { level, title: text, notes: lines } = health(status, found, doubt);
            banner.className = `banner ${level}`;
            if (title.textContent !== text) title.textContent = text;
            const statuses = status.members.map((each) => each.status).filter(Boolean);
            const state = {
                own: status.member,
                alarms: status.alarms,
                leader: hexadecimal(statuses.find((each) => Number(each.leader))?.leader),
                committed: Math.max(0, ...statuses.map((each) => Number(each.raftIndex ?? 0))),
            };
            const { keys, v2Keys, v2Bytes, revision, watchers } = samples.latest;
            detail.textContent = [
                ...v2Keys
                    ? [t('v2 keys: {0} ({1})', number(v2Keys), size(v2Bytes)), t('v3 keys: {0}', number(keys))]
                    : [t('Keys: {0}', number(keys))],
                t('Revision: {0}', number(revision)),
                t('Watchers: {0}', number(watchers)),
            ].join(' · ');
            if (notes.textContent !== lines.join('')) {
                notes.replaceChildren(...lines.map((line) => h('li', {}, line)));
            }
            status.members.sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
            const ids = status.members.map((each) => each.member.id);
            if (ids.join() !== [...rows.keys()].join()) {
                rows.clear();
                for (const id of ids) rows.set(id, row());
                body.replaceChildren(...Array.from(rows.values(), (each) => each.element));
            }
            for (const each of status.members) rows.get(each.member.id).update(each, state);
            findingsCard.update(doubt && !found.list?.length ? { failure: t('not known') } : found, level === 'good');
            backupsCard.update(samples.latest.backups);
            charts.update(samples.all);
        },
    };
}

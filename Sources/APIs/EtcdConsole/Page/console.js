// The frame of the page: login, navigation, shortcuts, and the status that the views show.

import { diagnosis, Failure, fault, logIn, logOut, metrics, status, user } from './api.js';
import { Clients } from './clients.js';
import { h, markCurrent, moment } from './dom.js';
import { hasDraft } from './editor.js';
import { KeyBrowser } from './keys.js';
import { Leases } from './leases.js';
import { health, overview } from './overview.js';
import { Samples } from './plots.js';
import { v2, v3 } from './stores.js';
import { language, setLanguage, t } from './texts.js';

/**
 * The time between two polls of the status, and the ages at which the status and the findings count as out of
 * date.
 */
const pollMilliseconds = 3000, statusMilliseconds = 10_000, findingsMilliseconds = 25_000;

let latest, view, samples = new Samples(), timer, found = {}, isExamining = false;

/** When the status was last requested with success, the failure since then, and the number of the latest poll. */
let readTime, failure, polls = 0;

/** The API that last required authentication. */
let loginAPI;

const isWritable = () => latest.writable;
const views = () =>
    [
        ['', t('Overview'), overview],
        ['v3', t('Keys'), () => new KeyBrowser('v3', v3, isWritable)],
        latest.v2Keys !== undefined && ['v2', t('v2 keys'), () => new KeyBrowser('v2', v2, isWritable)],
        ['leases', t('Leases'), () => new Leases()],
        ['clients', t('Clients'), () => new Clients()],
    ].filter(Boolean);

const main = h('main', { id: 'main', tabindex: '-1' });
const state = h('a', { class: 'state', href: '#' });
const notice = h('p', { class: 'notice', role: 'alert', hidden: true });
const links = h('nav', { 'aria-label': t('Views') });

/**
 * Shows the view that the URL fragment `#VIEW:PREFIX:KEY` names. The view's `draw` receives the shared state
 * of the page. Its `update` is called after each poll so that it can read its own data, and is told whether
 * polling was interrupted.
 */
function route() {
    const [name, ...place] = location.hash.slice(1).split(':');
    const all = views();
    const [id, title, make] = all.find((each) => each[0] === name) ?? all[0];
    if (view?.id !== id) {
        view?.close?.();
        view = Object.assign(make(), { id });
        main.replaceChildren(view.element);
        document.title = `${title} – etcd`;
        markCurrent(links.children, links.children[all.findIndex((each) => each[0] === id)]);
        draw();
    }
    view.route?.(...place);
}

/** Builds the page anew, after a login or in another language. */
function show() {
    view?.close?.();
    view = undefined;
    const other = language === 'zh' ? 'en' : 'zh';
    document.documentElement.lang = language === 'zh' ? 'zh-CN' : 'en';
    const switcher = h('button', {
        type: 'button',
        lang: other,
        onclick: () => {
            setLanguage(other);
            latest.login ? logInFirst() : show();
        },
    }, other === 'zh' ? '中文' : 'English');
    const help = h(
        'button',
        { type: 'button', class: 'help', 'aria-label': t('Shortcuts'), onclick: showShortcuts },
        '?',
    );
    document.body.replaceChildren(
        h(
            'header',
            { class: 'frame' },
            h('a', { class: 'brand', href: '#' }, h('img', { src: 'icon.svg', alt: '' }), 'etcd'),
            ...(latest.login ? [] : [links, state, help]),
            switcher,
            user() && !latest.login ? h('button', { type: 'button', onclick: leave }, t('Log out')) : '',
        ),
        notice,
        main,
    );
    if (latest.login) return;
    links.replaceChildren(...views().map(([id, title]) => h('a', { href: `#${id}` }, title)));
    route();
}

function leave() {
    latest = { login: loginAPI };
    logInFirst();
    poll();
}

const nextStep = () => t('To find the cause, run {0} on a member.', 'etcd-swift diagnose');

/** Shows a text above the page, or nothing. */
function announce(text) {
    notice.hidden = !text;
    if (notice.textContent !== text) notice.textContent = text;
}

/** Draws the last known state of the cluster, and marks it if it is out of date. */
function draw() {
    if (!view) {
        const problem = failure ? `${t('No connection')}: ${failure.message}` : found.fault || found.failure;
        return announce(problem ? `${problem} ${nextStep()}` : '');
    }
    const doubt = failure
        ? { level: 'bad', title: t('No connection') }
        : Date.now() - readTime > statusMilliseconds && { level: 'unknown', title: t('Waiting for the member …') };
    const recent = Date.now() - found.time < findingsMilliseconds ? found : {};
    const { level, title } = health(latest, recent, doubt);
    state.className = `state ${level}`;
    state.textContent = title;
    // The overview has this as its title.
    state.hidden = !view.id;
    main.classList.toggle('old', Boolean(doubt));
    announce(
        !doubt
            ? ''
            : [failure?.message, t('What you see is from {0} or earlier.', moment(readTime)), failure && nextStep()]
                .filter(Boolean).join(' '),
    );
    view.draw?.(latest, samples, recent, doubt);
}

function logInFirst(problem = '') {
    const name = h('input', { name: 'name', autocomplete: 'username', required: true, autocapitalize: 'off' });
    const password = h('input', { type: 'password', autocomplete: 'current-password', required: true });
    const message = h('p', { class: 'bad', role: 'alert' }, problem);
    const submit = h('button', { class: 'primary' }, t('Log in'));
    loginAPI = latest.login;
    logOut();
    samples = new Samples();
    found = {};
    show();
    draw();
    main.classList.remove('old');
    main.replaceChildren(h(
        'form',
        {
            class: 'card login',
            async onsubmit(event) {
                event.preventDefault();
                submit.disabled = true;
                message.textContent = '';
                try {
                    await logIn(latest.login, name.value, password.value);
                    await poll();
                    if (latest.login) throw failure ?? new Failure(t('The user name or the password is wrong.'));
                } catch (cause) {
                    logOut();
                    // The reason that the member reports without authentication explains more than a timeout.
                    const known = !failure && (cause.status === 0 || cause.status >= 500) && found.fault;
                    message.textContent = t('Authentication failed: {0}', known || cause.message);
                    password.select();
                }
                submit.disabled = false;
            },
        },
        h('h1', {}, t('Log in')),
        hasDraft() && h('p', { class: 'soft' }, t('Your edit continues when you have logged in again.')),
        h('label', {}, t('User'), name),
        h('label', {}, t('Password'), password),
        message,
        submit,
    ));
    name.focus();
}

/** Shows a new status, and the metrics that were read with it. */
function accept(next, page, time) {
    const last = latest, hadGap = Boolean(failure) || time - readTime > statusMilliseconds;
    [latest, readTime, failure] = [next, time, undefined];
    if (hadGap || latest.login !== last?.login) found = {};
    if (latest.login) {
        if (!last?.login) logInFirst(last && user() ? t('The session has expired.') : '');
    } else {
        samples.add(page);
        if (!last || last.login) show();
        else view.update?.(hadGap);
    }
    examine();
}

/** Reads the health and the findings beside the status, because they take longer. */
async function examine() {
    if (isExamining) return;
    isExamining = true;
    const earlier = found, next = { time: Date.now() };
    const failed = (cause) => {
        next.failure = cause.message;
    };
    const [reason, report] = await Promise.all([
        fault().catch(failed),
        latest.login ? undefined : diagnosis().catch(failed),
    ]);
    Object.assign(next, {
        fault: reason,
        list: report?.findings,
        hasQuorum: report?.quorum,
        checked: report?.checked,
    });
    isExamining = false;
    // After a gap or a login, this is out of date.
    if (found !== earlier) return examine();
    found = next;
    draw();
}

/** Reads the status now, and again after a while. */
async function poll() {
    clearTimeout(timer);
    // A hidden page does not poll. So it causes no load, and its session expires.
    if (document.hidden) return;
    const own = polls += 1, time = Date.now();
    try {
        const next = await status(), page = next.login ? '' : await metrics();
        if (own === polls) accept(next, page, time);
    } catch (cause) {
        if (own === polls) failure = cause;
    }
    if (own !== polls) return;
    draw();
    timer = setTimeout(poll, pollMilliseconds);
}

const shortcuts = () => [
    [`1 – ${views().length}`, t('Views')],
    ['/', t('Key or prefix')],
    ['w', t('Watch')],
    ['↑ ↓', t('Next key')],
    ['→ ←', t('Open, or go to the folder above')],
    ['Esc', t('Close')],
    ['?', t('Shortcuts')],
];

function press(event) {
    const isTyping = event.target.closest('input, textarea, dialog') || event.ctrlKey || event.metaKey || event.altKey;
    if (isTyping || !latest || latest.login) return;
    const target = views()[Number(event.key) - 1];
    if (target) location.hash = target[0];
    else if (event.key === '/' && view.search) view.search();
    else if (event.key === 'w' && view.watch) view.watch();
    else if (event.key === '?') showShortcuts();
    else return;
    event.preventDefault();
}

function showShortcuts() {
    const box = h(
        'dialog',
        { 'aria-label': t('Shortcuts'), onclose: () => box.remove(), onclick: () => box.close() },
        h('h2', {}, t('Shortcuts')),
        h(
            'dl',
            { class: 'shortcuts' },
            shortcuts().map(([key, text]) => h('div', {}, h('dt', {}, h('kbd', {}, key)), h('dd', {}, text))),
        ),
        h('button', { type: 'button' }, t('Close')),
    );
    document.body.append(box);
    box.showModal();
}

addEventListener('hashchange', () => {
    if (latest && !latest.login) route();
});
addEventListener('keydown', press);
document.addEventListener('visibilitychange', () => {
    draw();
    poll();
});
document.body.append(notice);
// Redraw regularly, so that the state is marked as out of date while a request hangs.
setInterval(() => {
    if (!document.hidden) draw();
}, 1000);
poll();

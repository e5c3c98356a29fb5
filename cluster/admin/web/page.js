// Polls the page and patches the differences into the DOM. The server has escaped everything. Unchanged
// nodes are left alone, which preserves selection and scroll position.
'use strict';

// Times in ms. A node that falls silent is noticed after at most interval + patience.
const interval = 2000; // from a response to the next poll
const hiddenInterval = 10000; // the same in a background tab, which shows only its title
const patience = 3000; // a node takes up to 2 s to respond while another member is silent
const requestLimit = 15000;

// On a page of another member, the header names that member, but the node that falls silent is the one in the address bar.
const polledNode = /\/nodes\/[^/]+\/[^/]*$/.test(location.pathname) ? `The node at ${location.host}` : 'This node';

let paused = false;
let silent = false;
let title = document.title; // as the node wrote it
let updated = new Date();
let inFlight = null;
let nextPoll = 0;
let overdue = 0;

function patch(have, want) {
  if (have.isEqualNode(want)) return;
  // An element with another id is about something else. A selected command must not turn into another holder's.
  if (have.nodeName !== want.nodeName || have.id !== want.id) {
    have.replaceWith(document.importNode(want, true));
    return;
  }
  if (have.nodeType !== Node.ELEMENT_NODE) {
    have.data = want.data;
    return;
  }
  for (const a of [...have.attributes]) if (!want.hasAttribute(a.name)) have.removeAttribute(a.name);
  for (const a of want.attributes) if (have.getAttribute(a.name) !== a.value) have.setAttribute(a.name, a.value);
  const old = [...have.childNodes], next = [...want.childNodes];
  next.forEach((n, i) => old[i] ? patch(old[i], n) : have.append(document.importNode(n, true)));
  old.slice(next.length).forEach(n => n.remove());
}

const focusable = 'a[href], button, input, select, [tabindex]';

// identify says what a control stands for, wherever it is on the page.
function identify(control) {
  const place = [control.closest('[id]')?.id, control.closest('[data-row]')?.dataset.row];
  return JSON.stringify([...place, control.tagName, control.name, control.getAttribute('href')]);
}

// patchAroundFocus is patch for a whole page. Rows move when others come and go, so the focus follows its control. If
// that control is gone, the focus moves to another in its section.
function patchAroundFocus(page) {
  const focused = document.activeElement;
  const identity = focused.matches(focusable) && identify(focused);
  const section = focused.closest('section');
  patch(document.body, page.body);
  if (!identity || (focused.isConnected && identify(focused) === identity)) return;

  const moved = [...document.querySelectorAll(focusable)].find(control => identify(control) === identity);
  const fallback = focused.isConnected ? focused : section?.querySelector(focusable);
  (moved ?? fallback)?.focus({preventScroll: true});
}

// standIn returns a row in place of one that has left the page. Its old cells may be out of date.
function standIn(row) {
  const copy = row.cloneNode(true);
  const colSpan = row.closest('table').tHead.rows[0].cells.length - 1;
  copy.removeAttribute('style'); // the policy forbids it as an attribute, which patch would copy
  copy.replaceChildren(copy.cells[0]);
  Object.assign(copy.insertCell(), {colSpan, className: 'quiet', textContent: 'no longer on this page'});
  return copy;
}

// scrollRowTo puts a row at a height in the window. If the page cannot scroll that far, it is extended at that end.
function scrollRowTo(row, top) {
  const distance = () => row.getBoundingClientRect().top - top;
  const target = scrollY + distance();
  const root = document.documentElement.style;
  if (target < 0) root.paddingTop = `${-target}px`;
  if (target > 0) root.minHeight = `${target + innerHeight}px`;
  scrollBy(0, distance());
}

// patchAroundPointer is patchAroundFocus, but keeps the row under the pointer in its place. Rows change places when jobs
// and grants start or end, and a click must not open another key than the one that the user has pointed at.
function patchAroundPointer(page) {
  const pointed = document.querySelector('tr[data-row]:hover');
  const {top, height} = pointed?.getBoundingClientRect() ?? {};
  Object.assign(document.documentElement.style, {paddingTop: '', minHeight: ''}); // undoes scrollRowTo

  const section = pointed?.closest('section').id;
  const bodyOf = root => root.getElementById(section)?.querySelector('tbody');
  const searchOf = root => root.getElementById('prefix')?.defaultValue;
  const body = pointed && bodyOf(page);
  if (!body || searchOf(page) !== searchOf(document)) {
    patchAroundFocus(page);
    return;
  }

  const same = [...body.rows].find(row => row.dataset.row === pointed.dataset.row) ?? standIn(pointed);
  const others = [...body.rows].filter(row => row !== same);
  body.replaceChildren(...others.toSpliced(pointed.sectionRowIndex, 0, same));
  patchAroundFocus(page);

  // The row and those above it can change their heights, and the link is in the middle of its row.
  const row = bodyOf(document).rows[same.sectionRowIndex];
  if (getComputedStyle(row).display === 'table-row') row.style.height = `${height}px`;
  scrollRowTo(row, top);
}

// showState writes what only this script knows into a page: that updates are paused, or that the node is silent.
function showState(page) {
  const notice = paused ? 'Updates are paused' : silent ? `${polledNode} is not responding` : '';
  const text = notice && `${notice}. The page shows the state of ${updated.toISOString().slice(11, 19)} UTC, which may be out of date.`;
  const lost = page.getElementById('lost');
  if (lost.textContent !== text) lost.textContent = text; // a screen reader announces every write
  lost.hidden = !notice;
  page.title = notice ? `${notice} · holdfast` : title;
  document.documentElement.className = paused ? 'paused' : silent ? 'silent' : '';

  const pause = page.getElementById('pause');
  pause.textContent = paused ? 'Resume updates' : 'Pause updates';
  pause.hidden = false;
}

function reportSilence() {
  silent = true;
  showState(document);
}

function update(page) {
  clearTimeout(overdue);
  overdue = 0;
  silent = false;
  title = page.title;
  updated = new Date();
  showState(page);
  document.title = page.title;
  patchAroundPointer(page);
}

async function poll() {
  clearTimeout(nextPoll);
  inFlight?.abort();
  const request = new AbortController();
  inFlight = request;
  overdue ||= setTimeout(reportSilence, patience); // a poll that replaces another does not start the wait again
  const limit = setTimeout(() => request.abort(), requestLimit);
  try {
    const options = {signal: request.signal, cache: 'no-store', headers: {Accept: 'text/html'}};
    const answer = await fetch(location.pathname + location.search, options);
    const page = new DOMParser().parseFromString(await answer.text(), 'text/html');
    if (inFlight !== request) return;

    const isHTML = answer.headers.get('Content-Type')?.startsWith('text/html');
    if (isHTML && page.getElementById('pause')) {
      update(page); // whatever the status, because the page explains its error
    } else if (answer.ok || answer.status === 401 || answer.status === 403) {
      location.reload(); // it is another kind of page, such as the sign-in form
    } else {
      reportSilence(); // a proxy has answered for the node
    }
  } catch {
    if (inFlight !== request) return;
    reportSilence();
  } finally {
    clearTimeout(limit);
  }
  if (!paused) nextPoll = setTimeout(poll, document.hidden ? hiddenInterval : interval);
}

// The listeners are on the document, because a patch can replace any element.
document.addEventListener('click', event => {
  if (event.target.id !== 'pause') return;
  paused = !paused;
  if (paused) {
    clearTimeout(nextPoll);
    showState(document);
  } else {
    poll();
  }
});

// The browser must scroll the focus and a link's target out from under the banner, whose height varies.
function measureBanner() {
  document.documentElement.style.setProperty('--banner-height', `${document.querySelector('.banner').offsetHeight}px`);
}
document.addEventListener('keydown', measureBanner);
document.addEventListener('pointerdown', measureBanner);

document.addEventListener('visibilitychange', () => {
  if (!document.hidden && !paused) poll();
});

let typing = 0;
document.addEventListener('input', event => {
  if (event.target.id !== 'prefix') return;
  const prefix = event.target.value;
  const page = event.target.form.getAttribute('action');
  clearTimeout(typing);
  typing = setTimeout(() => {
    history.replaceState(null, '', prefix ? `${page}?${new URLSearchParams({prefix})}` : page);
    poll();
  }, 200);
});

showState(document);
measureBanner();
nextPoll = setTimeout(poll, interval);

// Polls the page and patches the differences into the DOM. The server has escaped everything. Unchanged
// nodes are left alone, which preserves focus, selection and scroll position.
'use strict';

const minInterval = 2000; // ms between polls; longer if the server responds slowly
const pause = document.getElementById('pause');
const lost = document.getElementById('lost');
const search = document.getElementById('prefix');
let paused = false, timer = 0, inFlight = null;

function patch(have, want) {
  if (have.isEqualNode(want)) return;
  if (have.nodeType !== want.nodeType || have.nodeName !== want.nodeName) {
    have.replaceWith(document.importNode(want, true));
    return;
  }
  if (have.nodeType !== Node.ELEMENT_NODE) {
    have.data = want.data;
    return;
  }
  if (have === pause || have === lost) return;
  for (const a of [...have.attributes]) if (!want.hasAttribute(a.name)) have.removeAttribute(a.name);
  for (const a of want.attributes) if (have.getAttribute(a.name) !== a.value) have.setAttribute(a.name, a.value);
  const old = [...have.childNodes], next = [...want.childNodes];
  next.forEach((n, i) => old[i] ? patch(old[i], n) : have.append(document.importNode(n, true)));
  old.slice(next.length).forEach(n => n.remove());
}

async function poll() {
  clearTimeout(timer);
  if (inFlight) inFlight.abort();
  const request = inFlight = new AbortController();
  const started = performance.now();
  let wait = minInterval;
  const timeout = setTimeout(() => request.abort(), 15000);
  try {
    const answer = await fetch(location.pathname + location.search, {signal: request.signal, cache: 'no-store'});
    if (answer.status === 401) return location.reload(); // the sign-in has ended
    if (!answer.ok && answer.status !== 400) throw new Error('HTTP status ' + answer.status); // 400: the page explains a bad filter
    const page = new DOMParser().parseFromString(await answer.text(), 'text/html');
    if (inFlight !== request) return;
    patch(document.querySelector('title'), page.querySelector('title'));
    patch(document.body, page.body);
    lost.hidden = true;
    wait = Math.max(minInterval, 10 * (performance.now() - started));
  } catch (err) {
    if (inFlight !== request) return; // superseded by a newer poll
    const text = 'This node is not responding. The page shows its last known state.';
    if (lost.textContent !== text) lost.textContent = text;
    lost.hidden = false;
  } finally {
    clearTimeout(timeout);
  }
  if (inFlight === request && !paused) timer = setTimeout(poll, wait);
}

pause.hidden = false;
pause.addEventListener('click', () => {
  paused = !paused;
  pause.textContent = paused ? 'Resume updates' : 'Pause updates';
  if (paused) clearTimeout(timer); else poll();
});
document.addEventListener('visibilitychange', () => {
  if (document.hidden) clearTimeout(timer); else if (!paused) poll();
});

let typing = 0;
search?.addEventListener('input', () => {
  clearTimeout(typing);
  typing = setTimeout(() => {
    history.replaceState(null, '', search.value ? 'locks?prefix=' + encodeURIComponent(search.value) : 'locks');
    poll();
  }, 200);
});
timer = setTimeout(poll, minInterval);

// Keeps the page current. The server renders all content; after each change the page is requested
// again, and merged into the document, so that focus, selection and open details stay.

// The least time between two requests, and the longest time without an event, in milliseconds.
const PAUSE = 250;
const SILENCE = 6000;
const LOST = "The connection to quorate is lost. What you see may be outdated.";

let loadedAt = performance.now();
let heardAt = loadedAt;
let events = null;
let isLoading = false;
let isWanted = false;

// Formats seconds in one unit, as `roughly` of parts.rs does.
function roughly(seconds) {
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

// Ages are relative to the response, because the clock of this machine may be wrong.
function countAges() {
  for (const time of document.querySelectorAll("time[data-age]")) {
    const ms = Number(time.dataset.age) + performance.now() - loadedAt;
    const text = `${roughly(Math.floor(ms / 1000))} ago`;
    if (time.firstChild.data !== text) time.firstChild.data = text;
  }
}

function warn(text) {
  const notice = document.getElementById("connection");
  if (notice.textContent !== text) notice.textContent = text;
  document.body.classList.toggle("stale", text !== "");
}

// A command is selected when it gets the focus, so that the keyboard can copy it.
function makeCommandsFocusable(root) {
  for (const command of root.querySelectorAll("code")) command.tabIndex = 0;
}

function selectCommand({ target }) {
  if (target.matches("code")) getSelection().selectAllChildren(target);
}

function merge(shown, fresh) {
  if (shown.nodeType !== Node.ELEMENT_NODE) {
    if (shown.data !== fresh.data) shown.data = fresh.data;
    return;
  }
  if (shown.hasAttribute("data-keep")) return;
  // The visitor decides which details are open.
  for (const name of new Set([...shown.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || shown.getAttribute(name) === value) continue;
    if (value === null) shown.removeAttribute(name);
    else shown.setAttribute(name, value);
  }
  // New options would close an open menu.
  if (shown === document.activeElement && shown.matches("select")) return;
  const ids = new Set([...fresh.children].map((child) => child.id));
  for (const child of [...shown.children]) if (child.id && !ids.has(child.id)) child.remove();
  let next = shown.firstChild;
  for (const child of [...fresh.childNodes]) {
    const match = child.id ? [...shown.children].find((it) => it.id === child.id) : next;
    if (match?.nodeName !== child.nodeName || match.id !== child.id) {
      shown.insertBefore(child, next);
      continue;
    }
    // Moving an element would take the focus from it.
    while (next !== match && !next.id) next = removed(next);
    if (next === match) next = next.nextSibling;
    else shown.insertBefore(match, next);
    merge(match, child);
  }
  while (next) next = removed(next);
}

function removed(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

async function load() {
  const address = location.href;
  const response = await fetch(address, { signal: AbortSignal.timeout(20000) });
  if (response.status === 401) return location.reload();
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
  const page = fresh.getElementById("page");
  if (!page)
    return warn(
      fresh
        .querySelector("main")
        .textContent.trim()
        .replace(/\s*\n\s*/, ". "),
    );
  // The visitor has changed the filter meanwhile.
  if (address !== location.href) return;
  makeCommandsFocusable(page);
  merge(document.getElementById("page"), page);
  document.title = fresh.title;
  loadedAt = performance.now();
  warn("");
}

async function refresh() {
  isWanted = true;
  if (isLoading) return;
  isLoading = true;
  while (isWanted) {
    isWanted = false;
    await load().catch(() => warn(LOST));
    await new Promise((resolve) => setTimeout(resolve, PAUSE));
  }
  isLoading = false;
}

// A hidden tab has no stream: browsers allow six connections, and nodes are left alone.
function listen() {
  events?.close();
  events = null;
  heardAt = performance.now();
  if (document.hidden) return;
  events = new EventSource("/events");
  const isLive = document.getElementById("page").hasAttribute("data-live");
  for (const name of ["changed", "beat"]) {
    events.addEventListener(name, () => {
      heardAt = performance.now();
      if (!isLive) warn("");
      // Without any change the data becomes outdated, which the server has to show.
      else if (name === "changed" || heardAt - loadedAt > SILENCE) refresh();
    });
  }
  events.addEventListener("ended", () => location.reload());
  events.addEventListener("error", () => {
    // A browser does not reconnect after a refusal, and does not say which one it was.
    if (events?.readyState === EventSource.CLOSED) explainRefusal().catch(() => warn(LOST));
  });
}

async function explainRefusal() {
  const response = await fetch("/events");
  if (response.ok) return response.body.cancel();
  if (response.status === 401) return location.reload();
  warn(`The dashboard is not updated. ${(await response.json()).error.hints[0]}`);
}

function watch() {
  countAges();
  if (!events || performance.now() - heardAt < SILENCE) return;
  if (!document.body.classList.contains("stale")) warn(LOST);
  listen();
}

function filter(event) {
  if (event.target.closest("form")?.id !== "filter") return;
  if (event.type === "submit") event.preventDefault();
  const set = [...new FormData(event.target.closest("form"))].filter(([, value]) => value);
  history.replaceState(null, "", set.length ? `?${new URLSearchParams(set)}` : location.pathname);
  refresh();
}

async function signIn() {
  const token = location.hash.slice(1);
  if (!token) return;
  history.replaceState(null, "", location.pathname);
  const show = (title, text) => {
    document.querySelector("#login h1").textContent = title;
    document.querySelector("#login p").textContent = text;
  };
  show("Opening the dashboard", "");
  try {
    const response = await fetch("/login", { method: "POST", body: token });
    if (response.ok) return location.replace("/");
    const { error } = await response.json();
    show(error.message, error.hints[0]);
  } catch {
    show("quorate does not answer", "Check that it is running, then open the link again.");
  }
}

makeCommandsFocusable(document);
document.addEventListener("focusin", selectCommand);

if (document.getElementById("login")) {
  signIn();
  addEventListener("hashchange", signIn);
} else if (document.getElementById("page")) {
  listen();
  setInterval(watch, 1000);
  document.addEventListener("visibilitychange", listen);
  document.addEventListener("input", filter);
  document.addEventListener("submit", filter);
  document.addEventListener("keydown", (event) => {
    const search = document.querySelector("input[type=search]");
    if (event.key !== "/" || !search || event.target === search) return;
    event.preventDefault();
    search.focus();
  });
  const log = document.getElementById("log");
  if (log) log.scrollTop = log.scrollHeight;
}

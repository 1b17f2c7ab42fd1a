// Keys, the theme, live updates, the question before a replay and the progress of a search. Every page can be read and used without this file.
"use strict";
const one = (selector) => document.querySelector(selector);
const all = (selector) => [...document.querySelectorAll(selector)];

// The theme is set before the first paint. Storage may be switched off.
const themes = ["auto", "light", "dark"];
let theme = "auto";
try { theme = localStorage.getItem("holdfast-theme") || theme; } catch {}
document.documentElement.dataset.theme = theme;

function nextTheme() {
  theme = document.documentElement.dataset.theme = themes[(themes.indexOf(theme) + 1) % themes.length];
  try { localStorage.setItem("holdfast-theme", theme); } catch {}
  dress();
}

// localTimes rewrites the server's times of day, which are in UTC, in the browser's zone. Ages stay.
function localTimes() {
  const minute = (at) => at.toTimeString().slice(0, 5);
  const write = (node, text) => { if (node.textContent !== text) node.textContent = text; };
  const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
  for (const node of all("time[datetime]").filter((time) => time.textContent.includes(":"))) {
    const at = new Date(node.dateTime);
    write(node, node.textContent.includes(" ") ? `${day.format(at)} ${minute(at)}` : at.toTimeString().slice(0, 8));
  }
  for (const node of all("[data-minute]")) write(node, minute(new Date(Number(node.dataset.minute))) + node.textContent.slice(5));
  const zone = day.resolvedOptions().timeZone ?? "your time zone";
  if (zone !== "UTC") write(one("#zone"), zone);
}

// withZone gives a typed time the browser's zone, in which the page shows times. A link to the result then means the same
// to everybody. An age, or a time that has a zone, stays.
function withZone(text) {
  const two = (n) => String(n).padStart(2, "0");
  const [, day = "today", clock = "0:00"] = /^(today|yesterday|\d{4}[-/]\d\d?[-/]\d\d?|\d\d?\.\d\d?\.\d{4})?[T ]?(\d\d?:\d\d(?::\d\d)?)?$/i.exec(text) ?? [null, null];
  if (!day || !text) return text;
  const now = new Date();
  if (/^y/i.test(day)) now.setDate(now.getDate() - 1);
  const parts = /^\d/.test(day) ? day.split(/\D/) : [now.getFullYear(), now.getMonth() + 1, now.getDate()];
  const local = `${(day.includes(".") ? parts.reverse() : parts).map(two).join("-")}T${clock.split(":").map(two).join(":")}`;
  const east = -new Date(local).getTimezoneOffset();
  if (Number.isNaN(east)) return text;
  return `${local}${east < 0 ? "-" : "+"}${two(Math.trunc(Math.abs(east) / 60))}:${two(Math.abs(east) % 60)}`;
}

// zoneTypedTimes changes a form before it is sent. It passes over quoted texts.
function zoneTypedTimes(form) {
  const term = /(?<=^|[\s(])(-?(?:since|before):)(?:"([^"]*)"|([^\s)]+(?: \d\d?:[^\s)]+)?(?: (?:UTC|GMT|Z|[+-]\d\d:?\d\d)\b)?))|"(?:\\.|[^"\\])*"/gi;
  for (const input of form.querySelectorAll("input[name=since]:not([type=hidden])")) input.value = withZone(input.value.trim());
  for (const input of form.querySelectorAll("input[name=q]:not([type=hidden])")) {
    input.value = input.value.replace(term, (whole, name, quoted, bare) => {
      const typed = quoted ?? bare;
      return name && withZone(typed) !== typed ? name + withZone(typed) : whole;
    });
  }
}

// dress adds what only the browser knows. It runs after each update.
function dress() {
  localTimes();
  for (const button of all(".scripted")) button.hidden = false;
  one("#theme").textContent = "Theme: " + theme;
  one("#pause").textContent = live.paused ? "Resume updates" : "Pause updates";
  one("#pause").hidden = !live.possible();
  const ticked = all("#ticks :checked").length;
  for (const button of all("[data-ticked]:not([data-denied])")) {
    button.disabled = !ticked;
    button.textContent = `${button.dataset.ticked} ${ticked || "ticked"}…`;
  }
  // The address names the newest row. So a link, a reload and Back all show the same rows, and newer ones wait behind a link.
  const address = new URL(location), upto = one("[data-upto]")?.dataset.upto;
  if (upto > 0 && !address.searchParams.has("upto")) {
    address.searchParams.set("upto", upto);
    history.replaceState(history.state, "", address);
  }
}

// A form's key must be the same for both halves of a double click. And once somebody types into a field, updates no longer
// show its newer text, so its hidden twin must go on naming the text that they have seen.
const typedInto = new WeakSet();
function belongsToWhatWasShown(node) {
  if (node.type !== "hidden") return false;
  return node.name === "once" || (node.name.startsWith("previous_") && typedInto.has(node.form.elements[node.name.slice("previous_".length)]));
}

// renewFormKeys is for a page that Back has brought from the browser's memory. Sending one of its forms again is no double click.
function renewFormKeys() {
  const key = crypto.getRandomValues(new Uint32Array(8)).join("-");
  for (const input of all("input[name=once]")) input.value = key;
}

// morph makes a node look like another, and keeps the nodes that stay. With them stay ticks, typed text, the focus and the
// scroll position. Children belong together by their ids, or else by their order.
function morph(node, wanted) {
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.nodeValue !== wanted.nodeValue) node.nodeValue = wanted.nodeValue;
    return;
  }
  if (belongsToWhatWasShown(node) && node.name === wanted.name) return;
  for (const name of node.getAttributeNames()) if (name !== "open" && !wanted.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of wanted.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);

  const kind = (child) => child.nodeName + " " + (child.getAttribute?.("id") ?? "");
  const spare = Map.groupBy(node.childNodes, kind);
  const pairs = [...wanted.childNodes].map((child) => [spare.get(kind(child))?.shift(), child]);
  for (const stale of [...spare.values()].flat()) stale.remove();
  // Text is moved rather than elements, because an element that is moved loses the focus.
  let at = node.firstChild;
  for (const [old, child] of pairs) {
    if (old) morph(old, child);
    while (old?.nodeType === Node.ELEMENT_NODE && at !== old && at.nodeType === Node.TEXT_NODE) {
      const text = at;
      at = at.nextSibling;
      text.remove();
    }
    if (old && old === at) at = at.nextSibling;
    else node.insertBefore(old ?? child, at);
  }
}

// putBack keeps an open section, with what is typed in it, if an update has replaced something around it.
function putBack(old) {
  const fresh = document.getElementById(old.id);
  if (!fresh || fresh === old) return;
  fresh.replaceWith(old);
  morph(old, fresh);
}

// live fetches the page again when the server's pulse has changed. A hidden tab keeps no connection.
const live = {
  paused: false, source: null, timer: 0, fetching: false, pulse: "", heard: new Date(), fetchedAt: Date.now(),
  possible: () => live.pulse !== "" && !one("[data-still]"),

  connect() {
    live.source?.close();
    clearTimeout(live.timer);
    if (!live.possible() || document.hidden) return;
    if (live.paused) return live.say("Updates are paused. Press . to resume them.");
    live.source = new EventSource(document.body.dataset.root + "events");
    live.source.onmessage = (event) => {
      live.expect(8000);
      // The numbers of a queue change all the time, and are not part of the pulse.
      const outdated = one("[data-ticking]") && Date.now() - live.fetchedAt > 5000;
      if (event.data === live.pulse && !outdated) live.well();
      else live.update(event.data);
    };
    live.source.onerror = () => live.expect(live.source.readyState === EventSource.CLOSED ? 1000 : 3000, true);
    live.expect(8000);
  },

  // expect gives the server some time to send something. Failed attempts do not extend that time.
  expect(time, failed) {
    if (failed && live.failing) return;
    live.failing = failed;
    clearTimeout(live.timer);
    live.timer = setTimeout(() => {
      live.stale("The server does not answer, or your session has ended.");
      live.connect();
    }, time);
  },

  async update(pulse) {
    if (live.fetching) return; // the next beat tries again
    if (!getSelection().isCollapsed) return live.say("There are changes. They wait while you have text selected.");
    live.fetching = true;
    try {
      const response = await fetch(location.href, { signal: AbortSignal.timeout(15000) });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      if (!response.ok || !page.querySelector("#main")) return live.stale(page.querySelector("#problem")?.textContent ?? "The server refuses this page.");
      if (live.paused) return;
      const focused = document.activeElement, opened = all("details[id][open]");
      for (const part of ["#top", "#main", "#end"]) morph(one(part), page.querySelector(part));
      opened.forEach(putBack);
      if (focused.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true });
      document.title = page.title;
      live.pulse = pulse;
      live.fetchedAt = Date.now();
      live.well();
      dress();
    } catch {
      live.stale("The server does not answer.");
    } finally {
      live.fetching = false;
    }
  },

  well() { live.heard = new Date(); live.say(""); },
  stale(why) { live.say(`${why} This page shows how things were at ${live.heard.toTimeString().slice(0, 8)}, and updates itself as soon as it can.`); },
  say(text) { if (one("#link").textContent !== text) one("#link").textContent = text; },
  toggle() { live.paused = !live.paused; live.say(""); live.connect(); dress(); },
};

// search shows the progress of a request with a filter, while the browser waits for its answer.
const search = {
  query: null,

  async follow(filter) {
    if (!filter) return;
    const query = new URLSearchParams({ q: filter });
    search.query = query;
    // A download leaves the page in place, so only the server's answers end this.
    for (let idle = 0; idle < 20;) {
      await new Promise((resolve) => { setTimeout(resolve, 400); });
      const progress = await fetch(`${document.body.dataset.root}api/v1/search?${query}`).then((response) => response.json()).catch(() => ({}));
      if (search.query !== query) return;
      idle = progress.running ? 0 : idle + 1;
      search.show(progress);
    }
  },

  show({ running, percent }) {
    one("#searching").hidden = !running;
    one("#searching span").textContent = percent ? percent + "%" : "";
    if (percent) one("#searching progress").value = percent;
    else one("#searching progress").removeAttribute("value");
  },

  // The server is told, too, because it goes on making a plan when the browser leaves.
  stop() {
    window.stop();
    fetch(document.body.dataset.root + "api/v1/search/stop", { method: "POST", body: search.query })
      .catch(() => live.say("The server does not answer, so the search may go on."));
    search.forget();
    live.connect();
  },

  forget() { search.query = null; search.show({}); },
};

// question shows the form of a replay as a dialog, so that the person stays with the error. On any trouble it opens the form's page.
const question = {
  isAskedBy: (address) => address.origin === location.origin && address.pathname.endsWith("/plans/new") && address.searchParams.get("kind") === "replay",
  pending: null, address: "",

  // typed has the values of a question that Back opens again.
  async open(address, typed) {
    const dialog = one("#ask");
    const waiting = Object.assign(document.createElement("p"), { className: "card question dim", textContent: "Counting…" });
    const request = new AbortController();
    question.pending = request;
    question.address = String(address);
    dialog.replaceChildren(waiting);
    if (!dialog.open) dialog.showModal();
    try {
      const response = await fetch(address, { signal: request.signal });
      const form = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("#question");
      if (!response.ok || !form) throw new Error("no question");
      question.show(form, address);
      if (typed) question.fill(new URLSearchParams(typed));
    } catch {
      if (request.signal.aborted) return;
      if (typed) dialog.close(); // going forward again would trap whoever wants to go further back
      else location.assign(address);
    }
  },

  fields: () => all("#ask input:not([type=hidden])"),

  // The dialog has no address of its own. So the page's entry in the history keeps it, once it is answered.
  keep() {
    const typed = question.fields().filter((input) => input.type !== "checkbox" || input.checked).map((input) => [input.name, input.value]);
    remember({ question: { address: question.address, typed } });
  },

  reopen() {
    const { address, typed } = history.state.question;
    remember({ question: null });
    question.open(new URL(address), typed);
  },

  fill(typed) {
    for (const input of question.fields()) {
      if (input.type === "checkbox") input.checked = typed.has(input.name, input.value);
      else input.value = typed.get(input.name) ?? "";
      if (input.closest("details") && (input.type === "checkbox" ? input.checked : input.value)) input.closest("details").open = true;
      question.relabel({ target: input });
    }
  },

  // The form's addresses are relative to its own page.
  show(form, address) {
    for (const name of ["href", "action"]) {
      for (const node of form.querySelectorAll(`[${name}]`)) node.setAttribute(name, new URL(node.getAttribute(name), address));
    }
    for (const button of form.querySelectorAll("[data-closes]")) button.hidden = false;
    one("#ask").replaceChildren(form);
    one("#ask :is([autofocus], [data-closes])")?.focus();
    localTimes();
  },

  // The button names the number of messages that it sends, which depends on the box for malformed ones.
  relabel({ target: box }) {
    const label = box.checked ? box.dataset.tickedLabel : box.dataset.untickedLabel;
    const button = box.form?.querySelector("button[name=start]");
    if (label && button) button.textContent = label;
  },

  // A form with a filter may search for long. Its page shows the progress, and can stop it.
  intercept(event, address) {
    const isModified = event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
    if (isModified || event.target.closest("#ask, #list:has(#ticks)") || !question.isAskedBy(address)) return false;
    event.preventDefault();
    question.open(address);
    return true;
  },
};

function submitted(event) {
  const { target, submitter } = event;
  zoneTypedTimes(target);
  const data = new FormData(target, submitter);
  const address = new URL(target.getAttribute("action") ?? "", location.href);
  address.search = new URLSearchParams(data);
  if (target.method === "get" && question.intercept(event, address)) return;
  if (submitter?.name === "start") submitter.textContent = "Starting…";
  if (target.closest("#ask")) question.keep();
  else search.follow(data.get("q"));
}

function clicked(event) {
  const { target } = event;
  if (target.id === "theme") nextTheme();
  if (target.id === "pause") live.toggle();
  if (target.id === "stop-search") search.stop();
  if (target.matches("[data-closes]")) one("#ask").close();
  for (const menu of all(".menu[open]")) if (!menu.contains(target)) menu.open = false;
  const link = target.closest("a[href]");
  if (link && question.intercept(event, new URL(link.getAttribute("href"), location.href))) return;
  search.follow(new URLSearchParams(link?.search).get("q"));
  const row = target.closest(".row")?.closest("tr[id]");
  if (row) remember({ row: row.id }); // for Back
}

let going = false, lastTicked = null;

// Ticks are kept for Back by their values. The browser must not restore them (autocomplete="off"): it goes by their places, and
// would tick other rows once some have left the list.
const tickBoxes = () => all("td input[type=checkbox]");
const remember = (more) => history.replaceState({ ...history.state, ...more }, "");

function keepTicks() {
  dress();
  remember({ ticks: tickBoxes().filter((box) => box.checked).map((box) => box.value) });
}

function tick(row, upTo) {
  const boxes = tickBoxes(), box = row?.querySelector("input[type=checkbox]");
  if (!box) return;
  const [from, to] = [boxes.indexOf(box), Math.max(boxes.indexOf(lastTicked), 0)].sort((a, b) => a - b);
  if (upTo) boxes.slice(from, to + 1).forEach((other) => { other.checked = true; });
  else box.checked = !box.checked;
  lastTicked = box;
  keepTicks();
}

function key(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || one("#ask").open) return;
  if (event.key === "Escape") for (const menu of all(".menu[open]")) menu.open = false;
  if (event.target.matches("input:not([type=checkbox]), textarea, select")) {
    if (event.key === "Escape") event.target.blur();
    return;
  }
  const rows = all(".row"), row = document.activeElement.closest("tr");
  const at = rows.findIndex((link) => link === document.activeElement || row?.contains(link));
  const press = (selector) => one(selector)?.click();
  if (going) {
    going = false;
    return press(`nav [data-go="${CSS.escape(event.key)}"]`);
  }
  const action = {
    "/": () => (one("#q") ?? one("#find"))?.focus(),
    "?": () => one("#keys").togglePopover(),
    ".": () => live.possible() && live.toggle(),
    g: () => { going = true; },
    j: () => rows.length ? rows[Math.min(at + 1, rows.length - 1)].focus() : press(".crumbs [rel=next]"),
    k: () => rows[Math.max(at - 1, 0)]?.focus(),
    x: () => tick(row, false),
    X: () => tick(row, true),
    u: () => all(".crumbs a:not([rel])").pop()?.click(),
    r: () => press(one("#ticks :checked") ? "[data-ticked=Replay]" : "[data-key=r]"),
    e: () => press("[data-key=e]"),
  }[event.key];
  if (action) {
    event.preventDefault();
    action();
  }
}

addEventListener("DOMContentLoaded", () => {
  live.pulse = document.body.dataset.pulse;
  dress();
  addEventListener("keydown", key);
  addEventListener("input", ({ target }) => typedInto.add(target));
  addEventListener("change", keepTicks);
  addEventListener("change", question.relabel);
  addEventListener("submit", submitted);
  addEventListener("click", clicked);
  one("#ask").addEventListener("close", () => question.pending?.abort());
  addEventListener("pointerover", ({ target }) => {
    if (target.nodeName === "TIME" && !target.title.endsWith("here")) target.title += `; ${new Date(target.dateTime).toLocaleTimeString()} here`;
  });
  document.addEventListener("visibilitychange", live.connect);
  addEventListener("pagehide", () => live.source?.close());
});

addEventListener("pageshow", ({ persisted }) => {
  search.forget();
  if (persisted) renewFormKeys();
  if (history.state?.question) question.reopen();
  else one("#ask").close();
  document.getElementById(history.state?.row)?.querySelector(".row")?.focus();
  for (const box of tickBoxes()) if (history.state?.ticks?.includes(box.value)) box.checked = true;
  dress();
  live.connect();
});

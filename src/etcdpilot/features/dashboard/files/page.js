// Keeps the page up to date, and shows the values of charts. One tab of a browser listens to the
// server and tells the others: a browser opens only six connections to one server.
"use strict";

const news = new BroadcastChannel("news");
const lost = document.getElementById("lost");
const tip = document.getElementById("tip");
const isAnswer = document.querySelector("main").hasAttribute("data-answer");
const title = document.title.slice(document.title.indexOf(" · "));
const PAUSE = 400, LONGEST_PAUSE = 3000; // milliseconds between two updates
let busy = false, again = false;

// Updates

async function refresh() {
  if (busy) { again = true; return; }
  busy = true;
  // A hidden tab needs only its title.
  const wanted = isAnswer || document.hidden ? "health" : "yes";
  try {
    const address = isAnswer ? location.pathname.split("/", 3).join("/") + "/" : location.href;
    const signal = AbortSignal.timeout(20000), began = performance.now();
    const answer = await fetch(address, { headers: { "X-Parts": wanted }, signal });
    if (answer.status === 401) location.replace(address.split("#")[0]);
    if (answer.ok) show(await answer.json(), wanted === "yes");
    const pause = Math.min(LONGEST_PAUSE, Math.max(PAUSE, 5 * (performance.now() - began)));
    if (!document.hidden) await new Promise((done) => setTimeout(done, pause));
  } catch {
    showLost(true);
  }
  busy = false;
  if (again) { again = false; refresh(); }
}

function show(found, isWhole) {
  if (found.goto) location.replace(found.goto);
  showLost(false);
  document.title = found.health + title;
  const present = [...document.querySelectorAll("[data-part]")].map((each) => each.dataset.part);
  if (isWhole && present.join() !== found.parts.map(([name]) => name).join()) {
    if (!isTypedInto(document.body)) location.reload(); // an error has come or gone
  }
  for (const [name, hash, html] of found.parts) updatePart(name, hash, html);
  if (pointed) showValues();
}

function showLost(isLost) {
  lost.hidden = !isLost;
  document.body.classList.toggle("lost", isLost);
  if (isLost) document.title = "? Out of date" + title;
}

function isTypedInto(part) {
  return [...part.querySelectorAll("input:not([type=hidden]), textarea, select")].some((field) =>
    field === document.activeElement || field.dataset.typed);
}

document.addEventListener("input", (event) => { event.target.dataset.typed = "yes"; });

function updatePart(name, hash, html) {
  const part = document.querySelector(`[data-part="${name}"]`);
  if (!part || part.dataset.hash === hash || isTypedInto(part)) return;
  const fresh = document.createElement("template");
  fresh.innerHTML = html;
  updateChildren(part, fresh.content);
  part.dataset.hash = hash;
}

// Only what differs is touched, so that the focus, selected text and open details stay.
function updateChildren(old, fresh) {
  const olds = [...old.childNodes], wanted = [...fresh.childNodes];
  wanted.forEach((node, place) => olds[place] ? updateNode(olds[place], node) : old.append(node));
  for (const node of olds.slice(wanted.length)) node.remove();
}

function updateNode(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  // An update between two clicks must not make two forms of one.
  if (old.name === "once" && fresh.name === "once") return;
  // A click that has begun on one button must not end on another.
  const isOther = old.matches?.("button, .button") && old.textContent !== fresh.textContent;
  if (old.nodeName !== fresh.nodeName || old.id !== fresh.id || isOther) return old.replaceWith(fresh);
  if (old.nodeType === Node.TEXT_NODE) { old.data = fresh.data; return; }
  for (const name of old.getAttributeNames()) {
    if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  updateChildren(old, fresh);
}

function heard(online) {
  if (online) refresh(); else showLost(true);
}

news.onmessage = (message) => heard(message.data);
document.addEventListener("visibilitychange", refresh);
addEventListener("pageshow", (event) => event.persisted && !isAnswer && location.reload()); // its forms were sent
setInterval(refresh, 10000); // notices a connection that hangs
setTimeout(refresh, PAUSE); // an answer may have come before this page listened
navigator.locks.request("listener", () => new Promise(() => {
  const events = new EventSource("/events");
  const tell = (online) => { heard(online); news.postMessage(online); };
  events.onopen = events.onmessage = () => tell(true);
  events.onerror = () => tell(false);
}));

document.addEventListener("click", async (event) => {
  const button = event.target.closest("[data-copy]");
  if (!button) return;
  await navigator.clipboard.writeText(button.dataset.copy);
  button.textContent = "Copied";
  setTimeout(() => { button.textContent = "Copy"; }, 1500);
});

// The values of charts

let pointed = null; // the chart, and the share of its width

// The same forms as in charts.py.
function formatted(value, unit) {
  if (value === null) return "–";
  if (unit === "cores") return `${(value * 100).toFixed(value >= 0.1 ? 0 : 1)} %`;
  if (unit === "rate") return `${value >= 10 ? Math.round(value).toLocaleString("en") : value.toFixed(1)}/s`;
  if (unit === "seconds") {
    return value >= 1 ? `${value.toFixed(1)} s` : `${+(value * 1000).toFixed(value < 0.01 ? 1 : 0)} ms`;
  }
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${(value / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

function element(kind, className, ...content) {
  const made = Object.assign(document.createElement(kind), { className });
  made.append(...content);
  return made;
}

function pointsOf(plot) {
  return JSON.parse(plot.closest("[data-points]").dataset.points);
}

function showValues() {
  const { plot, share } = pointed;
  if (!plot.isConnected) return hideValues();
  const points = pointsOf(plot);
  const place = Math.max(0, Math.min(points.length - 1, Math.floor(share * points.length)));
  const [time, ...events] = points[place];
  const rows = JSON.parse(plot.dataset.curves).map(([name, colour, values]) =>
    element("div", "row", element("span", `swatch m${colour}`), element("span", "", name),
      element("b", "", formatted(values[place], plot.dataset.unit))));
  tip.replaceChildren(element("strong", "", time), ...rows, ...events.map((each) => element("p", "", each)));
  tip.hidden = false;
  const middle = (place + 0.5) / points.length, box = plot.getBoundingClientRect();
  const x = box.left + middle * box.width, room = document.documentElement.clientWidth;
  const left = x + 14 + tip.offsetWidth < room ? x + 14 : x - 14 - tip.offsetWidth;
  tip.style.left = `${Math.max(4, left)}px`;
  tip.style.top = `${Math.max(4, Math.min(box.top, innerHeight - tip.offsetHeight - 4))}px`;
  document.documentElement.style.setProperty("--pointed", middle);
  document.body.classList.add("pointing");
}

function hideValues() {
  pointed = null;
  tip.hidden = true;
  document.body.classList.remove("pointing");
}

function point(event) {
  const plot = event.target.closest?.(".plot");
  if (!plot) return pointed && hideValues();
  const box = plot.getBoundingClientRect();
  pointed = { plot, share: (event.clientX - box.left) / box.width };
  showValues();
}

document.addEventListener("pointermove", point);
document.addEventListener("pointerdown", point);
document.addEventListener("focusout", hideValues);
document.addEventListener("scroll", () => pointed && showValues());
document.addEventListener("keydown", (event) => {
  if (event.key === "Escape") return hideValues();
  const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key], plot = event.target.closest?.(".plot");
  if (!step || !plot) return;
  event.preventDefault();
  const width = 1 / pointsOf(plot).length;
  const share = pointed?.plot === plot ? pointed.share + step * width : 1;
  pointed = { plot, share: Math.max(width / 2, Math.min(1 - width / 2, share)) };
  showValues();
});

// Builds elements. Everything from the cluster becomes a text node or an attribute, never markup.

const CONDITIONS = ["doubled", "unplaced", "failing", "waiting", "moving", "starting", "stopping", "running", "dormant", "suspended"];

// Control characters, and marks that reorder text.
const UNSAFE = /[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

// Makes those characters visible. A line break stays one.
const visible = (text) => String(text).replace(UNSAFE, (it) => (it === "\n" ? it : `\\u{${it.charCodeAt(0).toString(16)}}`));

// Encodes an id as the program does, if the id would otherwise look like another one.
function idText(id) {
  if (id.trim() === id && id.search(UNSAFE) < 0) return id;
  const encode = (byte, at) => {
    const character = String.fromCharCode(byte);
    return (at ? /[\w\-./:@]/ : /[a-z\d]/i).test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  };
  return `bytes:${Array.from(new TextEncoder().encode(id), encode).join("")}`;
}

// `name` is a tag and its classes: "a.cell.running". Attributes are optional, and `on…` ones are listeners.
function el(name, ...content) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag);
  element.className = classes.join(" ");
  if (content[0]?.constructor === Object) {
    for (const [key, value] of Object.entries(content.shift())) {
      if (key.startsWith("on")) element[key] = value;
      else if (value != null && value !== false) element.setAttribute(key, key === "title" ? visible(value) : value);
    }
  }
  const parts = content.flat(Infinity).filter((part) => part != null && part !== false);
  element.append(...parts.map((part) => (part instanceof Node ? part : visible(part))));
  return element;
}

const number = (value) => value.toLocaleString("en");
const plural = (count, one, many) => `${number(count)} ${count === 1 ? one : many}`;
const total = (counts) => Object.values(counts).reduce((sum, count) => sum + count, 0);
const section = (title, ...content) => el("section", el("h2", title), ...content);
const badge = (condition) => el("span.badge", el(`span.cell.${condition}`), condition);
const loading = () => el("p.soft", document.body.classList.contains("is-lost") ? "Not available." : "Loading…");

const href = (page, parameters = {}) => `#/${page}?${queryOf({ scope: app.view.scope, ...parameters })}`;
const childLink = (id, scope = app.view.scope) => el("a", { href: href("child", { scope, id }) }, idText(id));
const nodeLink = (node) => node && el("a", { href: href("children", { node }) }, el("bdi", node));

function span(seconds) {
  const [unit, length] = [["d", 86400], ["h", 3600], ["min", 60]].find(([, length]) => seconds >= 2 * length) ?? ["s", 1];
  return `${Math.max(0, Math.floor(seconds / length))} ${unit}`;
}

// By the console's clock, because that of the browser may be off.
const now = () => [session()?.at, app.overview?.at].filter(Boolean).sort().at(-1);
const age = (time) => time && span((Date.parse(now()) - Date.parse(time)) / 1000);

// In UTC, like the logs and the command line.
function clock(time) {
  const text = new Date(time).toISOString();
  return `${now().startsWith(text.slice(0, 10)) ? "" : `${text.slice(0, 10)} `}${text.slice(11, 19)} UTC`;
}

function moment(time) {
  const seconds = (Date.parse(time) - Date.parse(now())) / 1000;
  return time && `${clock(time)}, ${Math.abs(seconds) < 1 ? "now" : seconds > 0 ? `in ${span(seconds)}` : `${span(-seconds)} ago`}`;
}

const code = (text) => el("pre", text);

function table(headings, rows, name = "table") {
  return el(name, el("thead", el("tr", headings.map((heading) => el("th", { scope: "col" }, heading)))), el("tbody", rows));
}

function facts(pairs) {
  return el("dl", pairs.filter(([, value]) => value != null && value !== "").map(([name, value]) => [el("dt", name), el("dd", value)]));
}

// Returns what a link or a button does.
const purposeOf = (node) => node.getAttribute?.("href") ?? node.dataset?.change;

// Changes an element into another one and keeps what is equal, so that focus, selection and tooltips survive an update. A link or a button
// never gets another purpose, because the user may be about to press it.
function morph(old, fresh) {
  if (old.nodeName !== fresh.nodeName || purposeOf(old) !== purposeOf(fresh)) return old.replaceWith(fresh);
  if (old instanceof Text) return void (old.data === fresh.data || (old.data = fresh.data));
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (name !== "style" && old.getAttribute(name) !== value) old.setAttribute(name, value);
  if (old.style.cssText !== fresh.style.cssText) old.style.cssText = fresh.style.cssText;
  [old.onclick, old.onchange] = [fresh.onclick, fresh.onchange];
  const { value } = fresh;
  morphChildren(old, [...fresh.childNodes]);
  if (old instanceof HTMLSelectElement && old.value !== value) old.value = value;
}

function morphChildren(parent, fresh) {
  const old = [...parent.childNodes];
  fresh.forEach((child, at) => (old[at] ? morph(old[at], child) : parent.append(child)));
  old.slice(fresh.length).forEach((child) => child.remove());
}

// The focus follows its link or button to a new place. If that link or button is gone, the parent gets the focus.
function morphWithFocus(parent, content) {
  const focused = parent.contains(document.activeElement) && document.activeElement;
  morphChildren(parent, [content].flat(Infinity).filter(Boolean));
  if (!focused || focused.isConnected) return;
  const moved = [...parent.querySelectorAll("a, button")].find((it) => purposeOf(it) === purposeOf(focused));
  (moved ?? parent).focus({ preventScroll: true });
}

// Shows a modal question. Resolves to the text that was typed, to true if there is no field, or to null if it was cancelled.
function ask(question, confirm, { secret = false, cancel = true } = {}) {
  const input = secret && el("input", { type: "password", "aria-label": "Token", required: true, autocomplete: "off" });
  const buttons = [cancel && el("button", { type: "button", onclick: () => dialog.close("") }, "Cancel"), el("button", { value: "yes" }, confirm)];
  const dialog = el("dialog", el("form", { method: "dialog" }, el("p", question), input, el("div.row", buttons)));
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => {
      dialog.remove();
      resolve(dialog.returnValue ? !input || input.value.trim() : null);
    };
  });
}

function closeQuestions() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close("");
}

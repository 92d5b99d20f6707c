// Builds elements. Everything from the cluster becomes a text node or an attribute, never markup.

const CONDITIONS = ["doubled", "unplaced", "failing", "waiting", "moving", "starting", "stopping", "running", "dormant", "suspended"];

// Makes control characters and marks that reorder text visible.
const visible = (text) =>
  String(text).replace(/[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, (it) => `\\u{${it.charCodeAt(0).toString(16)}}`);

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
  const parts = content.flat(3).filter((part) => part != null && part !== false);
  element.append(...parts.map((part) => (part instanceof Node ? part : visible(part))));
  return element;
}

const number = (value) => value.toLocaleString("en");
const plural = (count, one, many) => `${number(count)} ${count === 1 ? one : many}`;
const total = (counts) => Object.values(counts).reduce((sum, count) => sum + count, 0);
const section = (title, ...content) => el("section", el("h2", title), ...content);
const badge = (condition) => el("span.badge", el(`span.cell.${condition}`), condition);

function href(page, parameters = {}) {
  const given = Object.entries({ scope: app.scope, ...parameters }).filter(([, value]) => value);
  return `#/${page}?${new URLSearchParams(given)}`;
}

const childLink = (id) => el("a", { href: href("child", { id }) }, id);
const nodeLink = (node) => node && el("a", { href: href("children", { node }) }, el("bdi", node));

function span(seconds) {
  const [unit, length] = [["d", 86400], ["h", 3600], ["min", 60]].find(([, length]) => seconds >= 2 * length) ?? ["s", 1];
  return `${Math.max(0, Math.floor(seconds / length))} ${unit}`;
}

// By the console's clock, because that of the browser may be off.
const age = (time) => time && span((Date.parse(app.overview.at) - Date.parse(time)) / 1000);

// In UTC, like the logs and the command line.
function clock(time) {
  const text = new Date(time).toISOString();
  return `${app.overview.at.startsWith(text.slice(0, 10)) ? "" : `${text.slice(0, 10)} `}${text.slice(11, 19)} UTC`;
}

function moment(time) {
  const seconds = (Date.parse(time) - Date.parse(app.overview.at)) / 1000;
  return time && `${clock(time)}, ${Math.abs(seconds) < 1 ? "now" : seconds > 0 ? `in ${span(seconds)}` : `${span(-seconds)} ago`}`;
}

const code = (text) => el("pre", text.split("\n").map((line) => [line, document.createTextNode("\n")]));

function table(headings, rows, name = "table") {
  return el(name, el("thead", el("tr", headings.map((heading) => el("th", { scope: "col" }, heading)))), el("tbody", rows));
}

function facts(pairs) {
  return el("dl", pairs.filter(([, value]) => value != null && value !== "").map(([name, value]) => [el("dt", name), el("dd", value)]));
}

// Changes an element into another one and keeps what is equal, so that focus, selection and tooltips survive an update.
function morph(old, fresh) {
  if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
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

// Shows a modal question. Resolves to the text that was typed, to true if there is no field, or to null if it was cancelled.
function ask(question, confirm, { secret = false, cancel = true } = {}) {
  const dialog = document.querySelector("dialog");
  const input = secret && el("input", { type: "password", "aria-label": "Token", required: true, autocomplete: "off" });
  const buttons = [cancel && el("button", { type: "button", onclick: () => dialog.close("") }, "Cancel"), el("button", { value: "yes" }, confirm)];
  dialog.replaceChildren(el("form", { method: "dialog" }, el("p", question), input, el("div.row", buttons)));
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => (dialog.onclose = () => resolve(dialog.returnValue ? !input || input.value.trim() : null)));
}

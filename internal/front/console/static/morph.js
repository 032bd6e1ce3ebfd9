// The server sends whole regions of a page. These functions change only what differs, so that the focus, a selection
// and typed text stay.
"use strict";

// The content policy lets only this script turn text into elements, and the text comes only from the console.
// @ts-expect-error Not every browser has Trusted Types.
const htmlPolicy = window.trustedTypes?.createPolicy("console", { createHTML: (/** @type {string} */ text) => text });

const localFormat = new Intl.DateTimeFormat(undefined, { dateStyle: "full", timeStyle: "long" });

/**
 * Drops the date from today's times, and the seconds from others. They stay in UTC, as do the times within the
 * overlord's sentences. The reader's own time is a tooltip.
 * @param {ParentNode} root
 */
function shortenTimes(root) {
  const today = new Date().toISOString().slice(0, 10);
  for (const element of root.querySelectorAll("time")) {
    const time = new Date(element.dateTime);
    if (!Number.isNaN(time.getTime())) {
      const [day, clock = ""] = element.dateTime.split(/[TZ]/);
      element.textContent = day === today ? `${clock} UTC` : `${day} ${clock.slice(0, 5)} UTC`;
      element.title = localFormat.format(time);
    }
  }
}

/**
 * Replaces each element of the page by the one with its id in a text.
 * @param {string} html
 */
// oxlint-disable-next-line no-unused-vars -- console.js calls it.
function replaceRegions(html) {
  const template = document.createElement("template");
  template.innerHTML = htmlPolicy?.createHTML(html) ?? html;
  shortenTimes(template.content);
  const focused = document.activeElement;
  for (const fresh of Array.from(template.content.children)) {
    const old = document.getElementById(fresh.id);
    if (old && !old.hasAttribute("data-still")) morphNode(old, fresh);
  }
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

/**
 * @param {Node} old
 * @param {Node} fresh
 */
function morphNode(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element)) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  if (old.hasAttribute("data-own")) return;
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || name === "aria-busy" || value === old.getAttribute(name)) continue; // The reader decides.
    if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  morphChildren(old, fresh);
}

/** @param {Node} node */
function keyOf(node) {
  return node instanceof Element ? node.getAttribute("id") : null;
}

/**
 * Pairs children by their ids, and those without one by their order.
 * @param {Element} old
 * @param {Element} fresh
 */
function morphChildren(old, fresh) {
  const wanted = new Set(Array.from(fresh.children, keyOf));
  /** @type {Map<string, Element>} */
  const keyed = new Map();
  for (const child of Array.from(old.children)) {
    const key = keyOf(child);
    if (key && wanted.has(key)) keyed.set(key, child);
    else if (key) child.remove();
  }
  let next = old.firstChild;
  for (const child of Array.from(fresh.childNodes)) {
    const key = keyOf(child);
    const match = key ? keyed.get(key) : next && !keyOf(next) ? next : undefined;
    keyed.delete(key ?? "");
    if (match?.nodeName !== child.nodeName) {
      old.insertBefore(child, next);
      continue;
    }
    while (next && next !== match && !keyOf(next)) next = removeNode(next);
    if (match === next) next = match.nextSibling;
    else old.insertBefore(match, next);
    morphNode(match, child);
  }
  while (next) next = removeNode(next);
}

/**
 * Removes a node, and returns the one after it.
 * @param {ChildNode} node
 */
function removeNode(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

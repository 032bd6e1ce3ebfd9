// This script keeps a page live, and sends its forms.
"use strict";

const TYPING_PAUSE = 150; // After this many milliseconds, what was typed goes to a page that asks the overlord.

/** @type {EventSource | undefined} */
let updates;
/** @type {AbortController | undefined} */
let preview;
let typing = 0;
let silence = 0;

document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "";

/** @param {string} id */
function byID(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** @param {boolean} ended */
function showEnd(ended) {
  byID("ended").textContent = ended ? "The console is not responding. If it has stopped, start it again: dominion console" : "";
}

// A hidden tab follows nothing: a browser has only six connections for all tabs, and the console may end when idle.
function followPage() {
  updates?.close();
  if (document.hidden) return;
  updates = new EventSource(byID("page").hasAttribute("data-still") ? "/frame" : location.href);
  updates.addEventListener("open", () => {
    clearTimeout(silence);
    silence = 0;
    showEnd(false);
  });
  updates.addEventListener("error", () => (silence ||= setTimeout(showEnd, 3000, true))); // It asks again by itself.
  updates.addEventListener("message", (event) => {
    replaceRegions(event.data);
    document.title = byID("page").dataset.title ?? "";
    showPicks();
  });
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} [button]
 */
function readForm(form, button) {
  const values = new URLSearchParams();
  for (const [key, value] of new FormData(form, button)) values.append(key, String(value));
  const picked = listPicked();
  if (form.hasAttribute("data-picks") && picked.length > 0) {
    values.set("picked", picked.join(","));
    values.delete("where");
    values.delete("target");
  }
  return values;
}

/**
 * Returns where a form goes. A field may be named action, so the attribute is read.
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} [button]
 */
function pathOf(form, button) {
  return button?.getAttribute("formaction") ?? form.getAttribute("action") ?? "";
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} [button]
 */
function addressOf(form, button) {
  const query = new URLSearchParams([...readForm(form, button)].filter(([, value]) => value !== ""));
  if (!form.querySelector(".menu[data-touched]") && !new URLSearchParams(location.search).has("column")) {
    query.delete("column");
  }
  return pathOf(form, button) + (query.size > 0 ? `?${query}` : "");
}

/** @param {HTMLFormElement} form */
function search(form) {
  history.replaceState(null, "", addressOf(form));
  pickAll(false);
  followPage();
}

/**
 * Shows the console's question, and returns whether the operator says yes.
 * @param {string} html
 * @returns {Promise<boolean>}
 */
function askOperator(html) {
  const dialog = /** @type {HTMLDialogElement} */ (byID("ask"));
  replaceRegions(html);
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true });
  });
}

/**
 * Posts a form, and shows the answer.
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} button
 * @param {AbortSignal | null} signal
 */
async function postForm(form, button, signal) {
  try {
    // The form is read once, because the page may change while the question is open.
    const path = pathOf(form, button);
    const request = { method: "POST", body: readForm(form, button), signal };
    let response = await fetch(path, { ...request, headers: { "Dominion-Ask": "1" } });
    if (response.headers.has("Dominion-Ask")) {
      if (!(await askOperator(await response.text()))) return false;
      response = await fetch(path, request);
    }
    const html = await response.text();
    const next = response.headers.get("Dominion-Next");
    if (next) location.assign(next);
    else replaceRegions(html);
    return Boolean(next);
  } catch {
    if (!signal?.aborted) showEnd(true);
    return false;
  }
}

/** @param {HTMLFormElement} form */
function previewOrder(form) {
  if (form.ariaBusy === "true") return;
  preview?.abort();
  preview = new AbortController();
  void postForm(form, null, preview.signal);
}

/**
 * Carries a form out, once at a time. A form that leads to another page stays busy.
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} button
 */
async function act(form, button) {
  if (form.ariaBusy === "true") return;
  clearTimeout(typing);
  preview?.abort();
  byID("result").replaceChildren();
  form.ariaBusy = "true";
  if (!(await postForm(form, button, null))) form.ariaBusy = null;
}

function listPickBoxes() {
  return /** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll("[data-pick]"));
}

// The ticked boxes are the whole selection, so a button never acts on a machine that the page does not show.
function listPicked() {
  return [...listPickBoxes()].filter((box) => box.checked).map((box) => box.dataset.pick ?? "");
}

function showPicks() {
  const picked = listPicked();
  const all = document.querySelector("[data-pick-all]");
  if (all instanceof HTMLInputElement) all.checked = picked.length > 0 && picked.length === listPickBoxes().length;
  document.body.classList.toggle("has-picks", picked.length > 0);
  const count = document.getElementById("picked-count");
  const names = picked.slice(0, 5).join(", ") + (picked.length > 5 ? ", …" : "");
  const text = picked.length > 0 ? `${picked.length} selected: ${names}` : "Nothing selected: actions apply to all matching machines.";
  if (count && count.textContent !== text) count.textContent = text;
}

/** @param {boolean} isPicked */
function pickAll(isPicked) {
  for (const box of listPickBoxes()) box.checked = isPicked;
  showPicks();
}

function switchTheme() {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
  localStorage.setItem("theme", root.dataset.theme);
}

/** @param {HTMLElement} button */
async function copyText(button) {
  await navigator.clipboard.writeText(button.previousElementSibling?.textContent ?? "");
  button.textContent = "Copied";
  setTimeout(() => (button.textContent = "Copy"), 1500);
}

document.addEventListener("input", ({ target }) => {
  if (!(target instanceof Element)) return;
  const form = target.closest("form");
  if (target instanceof HTMLInputElement && target.matches("[data-pick-all]")) pickAll(target.checked);
  else if (target.matches("[data-pick]")) showPicks();
  target.closest(".menu")?.setAttribute("data-touched", "");
  clearTimeout(typing);
  if (form?.matches('[data-search][action="/machines"]')) search(form);
  else if (form?.hasAttribute("data-search")) typing = setTimeout(search, TYPING_PAUSE, form);
  else if (form?.hasAttribute("data-preview") && !target.closest("#guard")) {
    typing = setTimeout(previewOrder, TYPING_PAUSE, form);
  }
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!(form instanceof HTMLFormElement) || form.getAttribute("method") === "dialog") return;
  event.preventDefault();
  if (form.hasAttribute("data-search")) search(form);
  else if (form.getAttribute("method") === "post") void act(form, event.submitter);
  else location.assign(addressOf(form, event.submitter));
});

document.addEventListener("click", ({ target }) => {
  if (!(target instanceof Element)) return;
  if (!target.closest(".menu")) document.querySelector(".menu")?.removeAttribute("open");
  const button = target.closest("button");
  if (button?.id === "theme") switchTheme();
  if (button?.hasAttribute("data-copy")) void copyText(button);
  if (button?.hasAttribute("data-close")) byID("result").replaceChildren();
  if (button?.hasAttribute("data-unpick")) pickAll(false);
});

document.addEventListener("DOMContentLoaded", () => {
  shortenTimes(document);
  showPicks();
});
window.addEventListener("pageshow", () => {
  for (const form of document.forms) form.ariaBusy = null; // The Back button may bring a page back as it was left.
  followPage();
});
window.addEventListener("pagehide", () => updates?.close());
document.addEventListener("visibilitychange", followPage);
